"""Compute the size of a FAT volume and the positions of its parts."""

from __future__ import annotations

from dataclasses import dataclass, replace

from iso_builder.errors import MediaError
from iso_builder.fat.tree import FatTree

SECTOR = 512
FAT_COPIES = 2
#: Drivers infer the FAT width from the cluster count. Microsoft asks writers to stay at least 16
#: clusters away from the limits (4,085 and 65,525), because some drivers are off by a few.
_FAT16_CLUSTER_RANGE = (4_101, 65_508)
_FAT32_CLUSTER_RANGE = (65_600, 0x0FFF_FFF0)
#: Above this size FAT32 wastes less and is what firmware expects.
_FAT16_MAX_BYTES = 256 << 20
#: An MBR partition's sector count is a 32-bit field.
_MAX_SECTORS = (1 << 32) - 1
#: Pairs of (largest volume size in bytes, sectors per cluster) for FAT32, as Windows uses them.
_FAT32_CLUSTER_TABLE = ((260 << 20, 1), (8 << 30, 8), (16 << 30, 16), (32 << 30, 32))


@dataclass(frozen=True)
class Geometry:
    """The layout of a FAT volume. Lengths and positions are in sectors of 512 bytes."""

    bits: int  #: 16 or 32: the width of a FAT entry
    sectors_per_cluster: int
    reserved: int
    fat_sectors: int
    root_entries: int  #: size of the fixed root folder; 0 on FAT32
    total_sectors: int

    @property
    def cluster_bytes(self) -> int:
        """Length of a cluster in bytes."""
        return self.sectors_per_cluster * SECTOR

    @property
    def root_sector(self) -> int:
        """The first sector of the fixed root folder (FAT16)."""
        return self.reserved + FAT_COPIES * self.fat_sectors

    @property
    def data_sector(self) -> int:
        """The first sector of the data area, which starts with cluster 2."""
        return self.root_sector + self.root_entries * 32 // SECTOR

    @property
    def clusters(self) -> int:
        """Number of clusters."""
        return (self.total_sectors - self.data_sector) // self.sectors_per_cluster

    def offset(self, cluster: int) -> int:
        """Return the byte offset of a cluster within the volume."""
        return (self.data_sector + (cluster - 2) * self.sectors_per_cluster) * SECTOR

    def clusters_for(self, size: int) -> int:
        """Return the number of clusters for ``size`` bytes."""
        return -(-size // self.cluster_bytes)

    def needed(self, tree: FatTree) -> int:
        """Return the number of clusters that a tree's files and folders occupy."""
        total = sum(self.clusters_for(file.source.size) for file in tree.files())
        for folder in tree.walk():
            is_root = folder is tree.root
            if not (is_root and self.bits == 16):
                total += self.clusters_for(32 * folder.entry_count(is_root=is_root))
        return total


def choose_geometry(
    tree: FatTree, *, slack: int, size: int | None = None, bits: int | None = None
) -> Geometry:
    """Return the geometry of the volume for a tree.

    :param slack: bytes to leave free at least (rounded up to clusters).
    :param size: length of the volume in bytes; None: as small as content and slack allow,
        in whole MiB.
    :param bits: 16 or 32; None: FAT16 for small volumes.
    :raises MediaError: when ``size`` is too small (or too large) for a FAT volume of the tree.
    """
    content_bytes = sum(file.source.size for file in tree.files())
    target_bytes = max(size or 0, content_bytes + slack)
    if bits is None:
        bits = 16 if target_bytes <= _FAT16_MAX_BYTES else 32
    needed_root_entries = -(-tree.root.entry_count(is_root=True) // 16) * 16
    root_entries = max(512, needed_root_entries) if bits == 16 else 0
    min_clusters, max_clusters = _FAT16_CLUSTER_RANGE if bits == 16 else _FAT32_CLUSTER_RANGE
    per_cluster = _sectors_per_cluster(bits, target_bytes)
    probe = Geometry(bits, per_cluster, 0, 0, root_entries, 0)
    clusters = max(min_clusters, probe.needed(tree) + probe.clusters_for(slack))
    if clusters > max_clusters and bits == 16:  # tens of thousands of small files
        return choose_geometry(tree, slack=slack, size=size, bits=32)
    minimal = _geometry_for_clusters(bits, per_cluster, root_entries, clusters)
    sectors_per_mib = (1 << 20) // SECTOR
    rounded_up_to_mib = -(-minimal.total_sectors // sectors_per_mib) * sectors_per_mib
    sectors = size // SECTOR if size is not None else rounded_up_to_mib
    if sectors < minimal.total_sectors:
        needed_mib = _sectors_to_mib(minimal.total_sectors)
        raise MediaError(
            f"the content needs {needed_mib} MiB, but the requested size leaves"
            f" {sectors * SECTOR >> 20} MiB",
            f"ask for {needed_mib + 1} MiB or more, or leave --size out",
        )
    if sectors > _MAX_SECTORS:
        raise MediaError("an MBR partition ends below 2 TiB", "ask for a smaller --size")
    geometry = _grow_to_sectors(minimal, sectors)
    if geometry.clusters > max_clusters:
        raise MediaError(
            f"{_sectors_to_mib(sectors)} MiB is too much for a FAT{bits} volume",
            "ask for a smaller --size",
        )
    return geometry


def _sectors_to_mib(sectors: int) -> int:
    """Convert a sector count to MiB, rounding up."""
    return -(-sectors * SECTOR // (1 << 20))


def _sectors_per_cluster(bits: int, size: int) -> int:
    """Return the sectors per cluster for a FAT16 or FAT32 volume of ``size`` bytes."""
    if bits == 32:
        return next(
            (sectors for max_bytes, sectors in _FAT32_CLUSTER_TABLE if size <= max_bytes), 64
        )
    _, max_clusters = _FAT16_CLUSTER_RANGE
    per_cluster = 1
    # Use half of the limit: rounding small files up to clusters may double their size.
    while size > per_cluster * SECTOR * max_clusters // 2 and per_cluster < 64:
        per_cluster *= 2
    return per_cluster


def _alignment(per_cluster: int) -> int:
    """Return the sectors to which reserved area and FATs are rounded, for 4 KiB alignment."""
    return max(8, per_cluster)


def _fat_sectors(bits: int, per_cluster: int, clusters: int) -> int:
    """Return the length of one FAT for this many clusters, in sectors and aligned."""
    min_sectors = -(-(clusters + 2) * (bits // 8) // SECTOR)
    alignment = _alignment(per_cluster)
    return -(-min_sectors // alignment) * alignment


def _reserved_sectors(bits: int, per_cluster: int) -> int:
    """Return the number of sectors before the first FAT, including the boot sector."""
    # FAT32 keeps boot sector, FSInfo and their copies there: 32 sectors are usual.
    return max(32, per_cluster) if bits == 32 else _alignment(per_cluster)


def _geometry_for_clusters(
    bits: int, per_cluster: int, root_entries: int, clusters: int
) -> Geometry:
    """Return the smallest geometry that has this many data clusters."""
    reserved = _reserved_sectors(bits, per_cluster)
    fat_sectors = _fat_sectors(bits, per_cluster, clusters)
    root_sectors = root_entries * 32 // SECTOR
    total = reserved + FAT_COPIES * fat_sectors + root_sectors + clusters * per_cluster
    return Geometry(bits, per_cluster, reserved, fat_sectors, root_entries, total)


def _grow_to_sectors(minimal: Geometry, sectors: int) -> Geometry:
    """Grow the geometry ``minimal`` to ``sectors``, enlarging its FATs to cover all clusters.

    For a small increase, larger FATs can cost more clusters than are gained. The volume then keeps
    the FATs of ``minimal`` and ends at the last cluster that they cover; the other sectors stay
    unused.
    """
    grown = replace(minimal, total_sectors=sectors)
    while True:
        needed_fat_sectors = _fat_sectors(minimal.bits, minimal.sectors_per_cluster, grown.clusters)
        if needed_fat_sectors <= grown.fat_sectors:
            break
        grown = replace(grown, fat_sectors=needed_fat_sectors)
    covered_clusters = minimal.fat_sectors * SECTOR // (minimal.bits // 8) - 2
    last_covered_sector = minimal.data_sector + covered_clusters * minimal.sectors_per_cluster
    capped = replace(minimal, total_sectors=min(sectors, last_covered_sector))
    return grown if grown.clusters >= capped.clusters else capped
