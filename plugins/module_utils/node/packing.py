"""Packs this package for a node: as a zip archive to install, or inlined into a command."""

import ast
import contextlib
import hashlib
import io
import re
import zipfile
from functools import lru_cache
from pathlib import Path

NAME = "b2ct_node"
#: A single file can be replaced atomically, and leaves nothing of an earlier release behind. Every
#: SELinux domain may read this folder.
ARCHIVE = f"/usr/lib/b2ct/{NAME}.zip"
_FOLDER = Path(__file__).parent
_RELATIVE_IMPORT = re.compile(r"(?m)^ *(from \.[\w.]* import (?:\((?:#.*\n|[^#)])*\)|.*))")

_ENTRY_POINT = """#!{interpreter} -I
# Managed by b2ct. The program is {file} in the archive.
# Its code has the hash {digest}.
import sys

sys.path.insert(0, {archive!r})
from {name}.programs.{program} import main
from {name}.start import start

start(main)
"""
_LOADER = """
def _load(modules):
    import sys, types
    for name, package, text in modules:
        module = sys.modules[name] = types.ModuleType(name)
        module.__package__ = package
        module.__path__ = []
        module.__file__ = name
    for name, _, text in modules:
        exec(compile(text, name, "exec"), vars(sys.modules[name]))
_load({!a})
"""


def sources() -> "dict[str, str]":
    """Return the text of each file of the package, by its path in the archive."""
    return {
        f"{NAME}/{file.relative_to(_FOLDER)}": file.read_text(encoding="utf-8")
        for file in sorted(_FOLDER.rglob("*.py"))
    }


def archive(files: "dict[str, str]") -> bytes:
    """Return a zip file that Python can import from; the same files give the same bytes."""
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w") as packed:
        for path, text in files.items():
            packed.writestr(zipfile.ZipInfo(path), text)
    return stream.getvalue()


def entry_point(program: str, interpreter: str, archive_path: str = ARCHIVE) -> str:
    """Return a program's launcher script, which changes whenever the program's code does.

    :raises KeyError: there is no such program.
    """
    file, _text = _module_source(f"{NAME}.programs.{program}")
    return _ENTRY_POINT.format(
        interpreter=interpreter,
        file=file.relative_to(_FOLDER),
        digest=hashlib.sha256(inline(f"programs.{program}").encode()).hexdigest()[:16],
        archive=archive_path,
        name=NAME,
        program=program,
    )


@lru_cache(maxsize=None)
def inline(*modules: str, folder: Path = _FOLDER) -> str:
    """Return Python code that makes these modules of ``b2ct_node`` importable.

    A b2ct command then works regardless of which release deployed the node.

    :param modules: such as ``client``; those that they import come with them.
    :param folder: of another package, whose modules are then below ``b2ct_`` and its name.
    """
    ordered: dict[str, tuple[str, str, str]] = {}  # novermin

    def add(module: str, importers: "tuple[str, ...]") -> None:
        """Add a module after its dependencies; ``importers`` guards against import cycles."""
        if module in ordered or module in importers:
            return
        file, text = _module_source(module, folder)
        parent = module.rpartition(".")[0]
        package = module if file.name == "__init__.py" else parent
        for dependency in filter(None, (parent, *_relative_imports(text, package))):
            add(dependency, (*importers, module))
        ordered[module] = (module, package, text)

    for module_name in modules:
        add(f"b2ct_{folder.name}.{module_name}", ())
    return _LOADER.format(list(ordered.values()))


def script(program: str) -> str:
    """Return a program and its dependencies as one script, for ``python3 -c``."""
    imports = f"from {NAME}.programs.{program} import main\nfrom {NAME}.start import start"
    return f"{inline(f'programs.{program}', 'start')}{imports}\nstart(main)\n"


def script_of(file: Path) -> str:
    """Return a module and its dependencies in the same folder as one script.

    The script is for ``python3 -c``, and calls the module's ``main``.
    """
    imports = f"from b2ct_{file.parent.name}.{file.stem} import main"
    return f"{inline(file.stem, folder=file.parent)}{imports}\nmain()\n"


def _module_source(module: str, folder: Path = _FOLDER) -> "tuple[Path, str]":
    """Return the file and the text of a dotted module name; raise KeyError if there is none."""
    path = folder.joinpath(*module.split(".")[1:])
    for file in (path / "__init__.py", path.with_suffix(".py")):
        with contextlib.suppress(FileNotFoundError, KeyError):
            return file, _read_source(file)
    raise KeyError(module)


def _read_source(file: Path) -> str:
    """Return a source file's text. In an installed program, the file is a member of the archive."""
    if _FOLDER.is_dir():
        return file.read_text(encoding="utf-8")
    archive_file = _FOLDER.parent
    with zipfile.ZipFile(archive_file) as packed:
        return packed.read(str(file.relative_to(archive_file))).decode()


@lru_cache(maxsize=None)
def _relative_imports(source: str, package: str) -> "tuple[str, ...]":
    """Return the absolute names of the modules that a source imports relatively."""
    modules = []
    # Parsing the whole source would take seven times as long, in every task that packs a program.
    for node in ast.parse("\n".join(_RELATIVE_IMPORT.findall(source))).body:
        if isinstance(node, ast.ImportFrom):
            base = package.rsplit(".", node.level - 1)[0]
            for name in [node.module] if node.module else [alias.name for alias in node.names]:
                modules.append(f"{base}.{name}")
    return tuple(modules)
