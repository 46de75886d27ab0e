"""Render the answer file of one node or of a whole site, or those of many nodes in parallel."""

from __future__ import annotations

import multiprocessing
from collections.abc import Iterable, Sequence
from concurrent.futures import ProcessPoolExecutor
from difflib import get_close_matches

from b2ct.errors import B2ctError, Problem, ProblemsError
from b2ct.model import Release, ResolvedNode, Site
from b2ct.render.families import installer
from b2ct.render.logins import refuse_url_credentials
from b2ct.render.rendered import Hashes, Rendered
from b2ct.system.workstation import processors
from iso_builder.progress import Progress, silent

#: An extra process saves time only if it gets at least this many nodes.
_MIN_NODES_PER_PROCESS = 24

_worker_context: tuple[Site, Hashes] | None = None


def render_node(site: Site, node: ResolvedNode, secrets: Hashes) -> Rendered:
    """Return the kickstart or preseed of one node, without validating it."""
    module = installer(node.release)
    return Rendered(
        name=node.name,
        kind=node.kind,
        release=node.release,
        path=f"{node.name}.{module.SUFFIX}",
        text=module.text(site, node.release, node, secrets),
    )


def render_site(site: Site, release: Release, secrets: Hashes) -> Rendered:
    """Return the validated kickstart or preseed that serves all nodes of ``release``.

    :raises ProblemsError: the validation finds problems.
    """
    module = installer(release)
    rendered = Rendered(
        name=site.site.name,
        kind=None,
        release=release,
        path=f"{site.site.name}-{release.id.value}.{module.SUFFIX}",
        text=module.text(site, release, None, secrets),
    )
    refuse_url_credentials(rendered.text)
    if problems := module.problems(rendered):
        raise ProblemsError(problems)
    return rendered


def choose_nodes(site: Site, names: Iterable[str] | None) -> list[ResolvedNode]:
    """Return the named nodes, in the site's order; all of them for None.

    Raises :class:`B2ctError` that names every unknown node, with the nearest known name.
    """
    if names is None:
        return list(site.resolved.values())
    requested = set(names)
    unknown = sorted(requested - set(site.resolved))
    if unknown:
        close_matches = [get_close_matches(name, site.resolved, n=1) for name in unknown]
        unknown_list = ", ".join(
            f"{name} (did you mean {matches[0]}?)" if matches else name
            for name, matches in zip(unknown, close_matches, strict=True)
        )
        raise B2ctError(
            f"site {site.site.name} has no node {unknown_list}",
            f"it has: {', '.join(site.resolved)}",
        )
    return [node for name, node in site.resolved.items() if name in requested]


def render_all(
    site: Site,
    secrets: Hashes,
    nodes: Iterable[str] | None = None,
    jobs: int | None = None,
    progress: Progress = silent,
) -> list[Rendered]:
    """Return the validated answer files of the named nodes, or of all, in the site's order.

    ``jobs`` is the number of processes; None means one per CPU. ``progress`` counts nodes.

    :raises ProblemsError: with every problem of every file.
    """
    selected_nodes = choose_nodes(site, nodes)
    processes = min(jobs or processors(), len(selected_nodes) // _MIN_NODES_PER_PROCESS)
    rendered_files: list[Rendered] = []
    problems: list[Problem] = []
    results = _render_in_parallel(site, secrets, selected_nodes, processes)
    for count, (rendered, new_problems) in enumerate(results, 1):
        if rendered is not None:
            refuse_url_credentials(rendered.text)
            rendered_files.append(rendered)
        problems.extend(new_problems)
        progress("rendering and validating", count, len(selected_nodes))
    if problems:
        raise ProblemsError(problems)
    return rendered_files


#: A rendered file and its problems; None instead of the file if rendering failed.
_RenderResult = tuple[Rendered | None, tuple[Problem, ...]]


def _render_in_parallel(
    site: Site, secrets: Hashes, nodes: Sequence[ResolvedNode], processes: int
) -> Iterable[_RenderResult]:
    """Yield each node's rendered file and problems, in order, from forked workers if useful."""
    if processes < 2:
        for node in nodes:
            yield _render_and_validate(site, node, secrets)
        return
    # Forked workers share the site's memory pages, instead of each receiving a copy.
    with ProcessPoolExecutor(
        processes, multiprocessing.get_context("fork"), _init_worker, (site, secrets)
    ) as pool:
        names = [node.name for node in nodes]
        yield from pool.map(_render_in_worker, names, chunksize=_MIN_NODES_PER_PROCESS // 2)


def _init_worker(site: Site, secrets: Hashes) -> None:
    """Store the site and the hashes in a worker process, for all of its nodes."""
    global _worker_context  # noqa: PLW0603 - the one value that a worker keeps between nodes
    _worker_context = (site, secrets)


def _render_in_worker(name: str) -> _RenderResult:
    """Render and validate the named node in a worker process."""
    assert _worker_context is not None
    site, secrets = _worker_context
    return _render_and_validate(site, site.resolved[name], secrets)


def _render_and_validate(site: Site, node: ResolvedNode, secrets: Hashes) -> _RenderResult:
    """Return a node's rendered file, or None if rendering fails, and its problems."""
    module = installer(node.release)
    try:
        rendered = render_node(site, node, secrets)
    except B2ctError as error:
        # Continue with the other nodes, to report all problems in one run.
        return None, (Problem(f"{node.name}.{module.SUFFIX}", 0, error.message, error.hint),)
    return rendered, module.problems(rendered)
