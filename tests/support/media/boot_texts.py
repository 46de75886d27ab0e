"""Boot menus like those on the distributions' boot ISOs.

Shapes, labels, entry names and argument spellings follow lorax's x86 templates (branches
rhel7 to rhel10) and, for EL 6, Anaconda's mk-images of the rhel6 branch. The texts are
shortened: no colours, no help texts of entries that nothing here reads.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class MenuFacts:
    """The values from which the boot menus of a base ISO are generated."""

    product: str
    version: str
    label: str  #: the ISO's volume ID, unescaped
    timeout_s: int
    console: str | None  #: kernel console appended to every line, e.g. ``ttyS0,115200n8``

    @property
    def title(self) -> str:
        """Product and version as the menus show them."""
        return f"{self.product} {self.version}"

    @property
    def stage2(self) -> str:
        """The kernel argument that names the volume with the installer's stage 2."""
        return "inst.stage2=hd:LABEL=" + self.label.replace(" ", "\\x20")

    @property
    def console_argument(self) -> str:
        """The `` console=…`` suffix for each kernel command line, or an empty string."""
        return f" console={self.console}" if self.console else ""


_SEPARATOR = "menu separator # insert an empty line\n"

_ISOLINUX_HEADER = """\
default vesamenu.c32
timeout {ticks}

display boot.msg

# Clear the screen when exiting the menu, instead of leaving the menu displayed.
menu clear
menu background splash.png
menu title {title}
menu vshift 8
menu rows 18
menu margin 8
#menu hidden
menu helpmsgrow 15
menu tabmsgrow 13

# Border Area
menu color border * #00000000 #00000000 none

menu tabmsg Press Tab for full configuration options on menu items.

"""


def _isolinux_entry(name: str, menu_label: str, append: str, *directives: str) -> str:
    """Return an isolinux menu entry that boots the kernel with the arguments ``append``.

    Of the further ``directives``, ``menu indent`` goes before the menu label and the others after
    it.
    """
    lines = [f"label {name}"]
    lines += [f"  {directive}" for directive in directives if directive.startswith("menu indent")]
    lines += [f"  menu label {menu_label}"]
    lines += [
        f"  {directive}" for directive in directives if not directive.startswith("menu indent")
    ]
    lines += ["  kernel vmlinuz", f"  append {append}", "", ""]
    return "\n".join(lines)


def isolinux_el7_to_el9(facts: MenuFacts, *, rescue: str, fips: bool) -> str:
    """Return isolinux.cfg of EL 7, 8 or 9; ``rescue`` is the release's rescue argument."""
    base_arguments = f"initrd=initrd.img {facts.stage2}"
    text = (
        _ISOLINUX_HEADER.format(ticks=facts.timeout_s * 10, title=facts.title)
        + _SEPARATOR * 2
        + "\n"
    )
    text += _isolinux_entry(
        "linux", f"^Install {facts.title}", f"{base_arguments} quiet{facts.console_argument}"
    )
    text += _isolinux_entry(
        "check",
        f"Test this ^media & install {facts.title}",
        f"{base_arguments} rd.live.check quiet{facts.console_argument}",
        "menu default",
    )
    if fips:
        text += _isolinux_entry(
            "fips",
            f"^Install {facts.title} in FIPS mode",
            f"{base_arguments} quiet fips=1{facts.console_argument}",
        )
    text += _SEPARATOR + "\n# utilities submenu\nmenu begin ^Troubleshooting\n"
    text += "  menu title Troubleshooting\n\n"
    text += _isolinux_entry(
        "vesa",
        f"Install {facts.title} in ^basic graphics mode",
        f"{base_arguments} nomodeset quiet{facts.console_argument}",
        "menu indent count 5",
        f"text help\n\tTry this option out if you're having trouble installing\n"
        f"\t{facts.title}.\n  endtext",
    )
    text += _isolinux_entry(
        "rescue",
        f"^Rescue a {facts.product} system",
        f"{base_arguments} {rescue} quiet{facts.console_argument}",
        "menu indent count 5",
    )
    text += "label memtest\n  menu label Run a ^memory test\n  kernel memtest\n\n" + _SEPARATOR
    text += "\nlabel local\n  menu label Boot from ^local drive\n  localboot 0xffff\n\n"
    text += (
        _SEPARATOR * 2 + "\nlabel returntomain\n  menu label Return to ^main menu\n  menu exit\n\n"
    )
    return text + "menu end\n"


def isolinux_el6(facts: MenuFacts) -> str:
    """Return isolinux.cfg of EL 6, which names no stage 2 and has no gaps between entries."""
    console_argument = facts.console_argument
    return (
        f"default vesamenu.c32\n#prompt 1\ntimeout {facts.timeout_s * 10}\n\ndisplay boot.msg\n\n"
        f"menu background splash.jpg\nmenu title Welcome to {facts.title}!\n"
        "menu color border 0 #ffffffff #00000000\nmenu color sel 7 #ffffffff #ff000000\n\n"
        "label linux\n  menu label ^Install or upgrade an existing system\n  menu default\n"
        f"  kernel vmlinuz\n  append initrd=initrd.img{console_argument}\n"
        "label vesa\n  menu label Install system with ^basic video driver\n"
        f"  kernel vmlinuz\n  append initrd=initrd.img nomodeset{console_argument}\n"
        "label rescue\n  menu label ^Rescue installed system\n"
        f"  kernel vmlinuz\n  append initrd=initrd.img rescue{console_argument}\n"
        "label local\n  menu label Boot from ^local drive\n  localboot 0xffff\n"
        "label memtest86\n  menu label ^Memory test\n  kernel memtest\n  append -\n\n"
    )


def grub_legacy_el6(facts: MenuFacts) -> str:
    """Return EFI/BOOT/BOOTX64.conf of EL 6, in the syntax of GRUB 0.97."""

    def entry(title: str, arguments: str) -> str:
        line = f"/images/pxeboot/vmlinuz{arguments}{facts.console_argument}"
        return f"title {title}\n\tkernel {line}\n\tinitrd /images/pxeboot/initrd.img\n"

    return (
        "#debug --graphics\ndefault=0\nsplashimage=/EFI/BOOT/splash.xpm.gz\n"
        f"timeout {facts.timeout_s}\nhiddenmenu\n"
        + entry(facts.title, "")
        + entry("Install system with basic video driver", " nomodeset askmethod")
        + entry("rescue", " rescue askmethod")
    )


def grub2(facts: MenuFacts, *, command: str, rescue: str, fips: bool, bios: bool = False) -> str:
    """Return grub.cfg of EL 7 to 10.

    ``command`` is "linuxefi" (EL 7 to 9) or "linux" (EL 10); ``bios`` gives the EL 10 file
    in boot/grub2, which has chain loading entries at its end.
    """
    initrd = command.replace("linux", "initrd")
    console_argument = facts.console_argument
    classes = "--class fedora --class gnu-linux --class gnu --class os"
    modules = ("all_video",) if bios else _EFI_VIDEO_MODULES
    head = 'set default="1"\n\nfunction load_video {\n'
    head += "".join(f"  insmod {module}\n" for module in modules)
    head += "}\n\nload_video\nset gfxpayload=keep\ninsmod gzio\ninsmod part_gpt\ninsmod ext2\n"
    if bios:
        head += "insmod chain\n"
    head += f"\nset timeout={facts.timeout_s}\n### END /etc/grub.d/00_header ###\n\n"
    head += f"search --no-floppy --set=root -l '{facts.label}'\n\n"
    head += "### BEGIN /etc/grub.d/10_linux ###\n"

    def entry(title: str, arguments: str, indent: str = "") -> str:
        line = f"{command} /images/pxeboot/vmlinuz {facts.stage2} {arguments}{console_argument}"
        return (
            f"{indent}menuentry '{title}' {classes} {{\n{indent}\t{line}\n"
            f"{indent}\t{initrd} /images/pxeboot/initrd.img\n{indent}}}\n"
        )

    text = head + entry(f"Install {facts.title}", "quiet")
    text += entry(f"Test this media & install {facts.title}", "rd.live.check quiet")
    if fips:
        text += entry(f"Install {facts.title} in FIPS mode", "quiet fips=1")
    text += "submenu 'Troubleshooting -->' {\n"
    text += entry(f"Install {facts.title} in basic graphics mode", "nomodeset quiet", "\t")
    text += entry(f"Rescue a {facts.product} system", f"{rescue} quiet", "\t")
    if bios:
        for name, disk in (("first", "hd0"), ("second", "hd1")):
            text += f"\tmenuentry 'Boot {name} drive' {classes} {{\n"
            text += f"\t\tchainloader ({disk})+1\n\t}}\n"
    return text + "}\n"


_EFI_VIDEO_MODULES = ("efi_gop", "efi_uga", "video_bochs", "video_cirrus", "all_video")
