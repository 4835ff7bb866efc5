"""Builds the files that users download: the program, the container image, the Helm chart, and the npm packages."""

import hashlib
import json
import os
import shutil
import tempfile
from pathlib import Path

from sources import ReleaseError, Sources

LICENCES = ["LICENSE-APACHE", "LICENSE-MIT"]
PROGRAM = ["--locked", "--package=quorate", "--features=compiler,engines"]
# Where each shell looks below a prefix such as /usr/local.
COMPLETIONS = {
    "bash": "share/bash-completion/completions/quorate",
    "fish": "share/fish/vendor_completions.d/quorate.fish",
    "zsh": "share/zsh/site-functions/_quorate",
}
# The folder of each npm package, and the files that it gets from elsewhere.
NPM_PACKAGES = {
    "daemons/group/js": [*LICENCES, "daemons/group/README.md"],
    "sdk/js": [],
}


def check_tools(kinds: list[str]) -> None:
    needs = {"archive": ["protoc", "npm"], "image": ["protoc", "buildah"], "chart": ["helm"], "npm": ["npm"]}
    for tool in [tool for kind in kinds for tool in needs.get(kind, [])]:
        if not shutil.which(tool):
            raise ReleaseError(f"`{tool}` is not installed; install it, or choose other files with --only")


def build_program(sources: Sources) -> tuple[str, dict[str, str]]:
    """The path of the program, and the documents that accompany it, by their paths below a prefix."""
    build = ["cargo", "build", *PROGRAM, "--profile", sources.profile, "--message-format=json-render-diagnostics"]
    messages = [json.loads(line) for line in sources.run(*build).splitlines()]
    (program,) = [message["executable"] for message in messages if message.get("executable")]
    crates = {Path(message["manifest_path"]).parent for message in messages if "manifest_path" in message}
    texts = {"share/doc/quorate/THIRD-PARTY": notices([it for it in crates if not it.is_relative_to(sources.folder)])}
    for path in [*LICENCES, "CHANGELOG.md", "daemons/quorate/README.md"]:
        texts[f"share/doc/quorate/{Path(path).name}"] = (sources.folder / path).read_text()
    return program, texts


def write_texts(prefix: Path, texts: dict[str, str]) -> None:
    for path, text in texts.items():
        (prefix / path).parent.mkdir(parents=True, exist_ok=True)
        (prefix / path).write_text(text)


def host(sources: Sources) -> str:
    return sources.run("rustc", "--print=host-tuple").strip()


def javascript_engine(sources: Sources, program: str) -> Path:
    """Compiles the engine of the program's SDK. The name of its folder has a digest of its sources."""
    find = "import('./.quorate-sdk/tools/engine.js').then((it) => it.findEngine()).then(console.log)"
    with tempfile.TemporaryDirectory() as scratch:
        project = Path(scratch, "engine")
        sources.run(program, "new", project, "--language=javascript")
        sources.run(program, "test", inside=project)
        return Path(sources.run("node", "--eval", find, inside=project).strip())


def archive(sources: Sources, folder: Path) -> None:
    program, texts = build_program(sources)
    texts |= {path: sources.run(program, "completions", shell) for shell, path in COMPLETIONS.items()}
    name = f"quorate-{sources.version}-{host(sources)}"
    with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        prefix = Path(scratch, name)
        write_texts(prefix, texts)
        sources.run("install", "-D", program, prefix / "bin/quorate")
        sources.run(program, "man", "--to", prefix / "share/man/man1")
        engine = javascript_engine(sources, program)
        shutil.copytree(engine, prefix / "share/quorate/javascript" / engine.name)
        neutral = ["--sort=name", "--owner=0", "--group=0", "--mode=u+w,go=rX"]
        draft = Path(scratch, f"{name}.tar.gz")
        sources.run("tar", "--create", "--gzip", *neutral, "--file", draft, "--directory", scratch, name)
        draft.replace(folder / draft.name)


def image(sources: Sources, folder: Path) -> None:
    program, texts = build_program(sources)
    # The files of an image have other owners than the user who builds it.
    as_root = ["buildah", "unshare"] if os.geteuid() else []
    (folder / "image").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=folder.parent) as scratch:
        root, draft = Path(scratch, "root"), Path(scratch, f"quorate-{sources.version}-{host(sources)}.tar")
        write_texts(root / "usr", texts)
        try:
            sources.run("chmod", "-R", "go=rX", root)
            sources.run(*as_root, "daemons/deploy/image-root", program, root)
            sources.run(*as_root, "daemons/deploy/image-archive", root, f"quorate:{sources.version}", draft)
        finally:
            sources.run(*as_root, "rm", "-r", root)
        sources.run("gzip", "--no-name", draft)
        Path(f"{draft}.gz").replace(folder / "image" / f"{draft.name}.gz")


def notices(crates: list[Path]) -> str:
    """The licence files of the dependencies, which ask to accompany a binary."""
    users: dict[str, list[str]] = {}
    for crate in sorted(crates):
        files = [it for it in sorted(crate.iterdir()) if it.name.upper().startswith(("LICEN", "COPY", "NOTICE"))]
        texts = [file.read_text(errors="replace") for file in files if file.is_file()]
        manifest = (crate / "Cargo.toml").read_text().splitlines()
        for text in texts or [line for line in manifest if line.startswith("license")]:
            users.setdefault(text.strip(), []).append(crate.name)
    head = "The unchanged source code of each of these crates is at https://crates.io/.\n\n"
    return head + "".join(f"==== {', '.join(names)}\n\n{text}\n\n" for text, names in users.items())


def chart(sources: Sources, folder: Path) -> None:
    versions = [f"--version={sources.version}", f"--app-version={sources.version}"]
    sources.run("helm", "package", "daemons/deploy", *versions, "--destination", folder)


def npm_packages(sources: Sources, folder: Path) -> None:
    fields = [f"version={sources.version}", *([f"repository={sources.repository}"] if sources.repository else [])]
    (folder / "npm").mkdir(exist_ok=True)
    for package, files in NPM_PACKAGES.items():
        # The crates contain these folders, which therefore have to stay as they are.
        with tempfile.TemporaryDirectory() as copy:
            shutil.copytree(sources.folder / package, copy, dirs_exist_ok=True)
            for file in files:
                shutil.copy(sources.folder / file, copy)
            sources.run("npm", "pkg", "set", *fields, inside=copy)
            sources.run("npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", inside=copy)
            sources.run("npm", "pack", "--loglevel=warn", "--pack-destination", folder / "npm", inside=copy)


def write_checksums(folder: Path) -> None:
    digests = {file: hashlib.sha256(file.read_bytes()).hexdigest() for file in sorted(folder.rglob("*gz"))}
    lines = [f"{digest}  {file.relative_to(folder)}\n" for file, digest in digests.items()]
    (folder / "SHA256SUMS").write_text("".join(lines))
