#!/usr/bin/env python3
"""Makes the archives that crates.io would receive, and checks that each is complete by itself. It compiles nothing."""

import json
import posixpath
import re
import subprocess
import sys
import tarfile
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parents[3]
LICENCES = ["LICENSE-APACHE", "LICENSE-MIT"]

# The limits of crates.io.
ARCHIVE_BYTES_MAX = 10 << 20
TERMS_MAX = 5
KEYWORD = re.compile(r"[A-Za-z0-9][A-Za-z0-9_+-]{0,19}")
# crates.io ignores a category that it does not know. Look a new one up at https://crates.io/category_slugs.
CATEGORIES = {
    "algorithms",
    "api-bindings",
    "command-line-utilities",
    "concurrency",
    "mathematics",
    "network-programming",
    "parser-implementations",
    "simulation",
    "wasm",
    "web-programming",
    "web-programming::http-server",
}

# Paths from the folder of a source file. Of one that `concat!` makes, only the beginning is known.
INCLUDE = re.compile(r'(?:\binclude(?:_str|_bytes)?!\(\s*|#\[path\s*=\s*)r?#*"([^"]+)"')
INCLUDE_BEGINNING = re.compile(r'\binclude(?:_str|_bytes)?!\(\s*concat!\(\s*"([^"]+)"')
# Paths from the folder of the manifest, up to the first placeholder.
FROM_MANIFEST = re.compile(r'env!\("CARGO_MANIFEST_DIR"\)(?:,|\)\s*\.join\((?:format!\()?)\s*"/?([^"{]+)(["{])')
LINK = re.compile(r"\]\(<?([^)>\s]+)|^\s*\[[^]]+\]:\s+(\S+)", re.MULTILINE)
DOC_COMMENT = re.compile(r"^\s*//[/!] ?(.*)", re.MULTILINE)
CODE = re.compile(r"```.*?```", re.DOTALL)


def cargo(*arguments):
    ended = subprocess.run(["cargo", *arguments, "--locked"], cwd=ROOT, capture_output=True, text=True)
    if ended.returncode:
        sys.exit(ended.stderr)
    return ended.stdout


def contents(archive):
    """The files of an archive by their paths. Cargo has replaced symbolic links by what they lead to."""
    with tarfile.open(archive) as tar:
        return {file.name.split("/", 1)[1]: tar.extractfile(file).read() for file in tar if file.isfile()}


def licence_faults(files):
    for name in LICENCES:
        if files.get(name) != (ROOT / name).read_bytes():
            yield f"{name} is missing, or is not that of the repository"


def metadata_faults(package):
    for field in ["description", "license", "readme", "rust_version", "keywords", "categories"]:
        if not package[field]:
            yield f"Cargo.toml has no `{field}`"
    for field in ["keywords", "categories"]:
        if len(package[field]) > TERMS_MAX:
            yield f"Cargo.toml has more than {TERMS_MAX} {field}"
    if package["repository"] is None:
        yield "Cargo.toml does not take `repository` from the workspace"
    for used in package["dependencies"]:
        if Path(used.get("path", "")).is_relative_to(ROOT / "daemons") and used["req"] != f"={package['version']}":
            yield f"{used['name']} is a part of the program, so it needs an exact version"
    yield from (f"crates.io refuses the keyword `{word}`" for word in package["keywords"] if not KEYWORD.fullmatch(word))
    yield from (f"`{slug}` is no known category" for slug in package["categories"] if slug not in CATEGORIES)


def feature_faults(package, texts):
    features = set(package["features"]) - {"default"}
    root = texts.get("src/lib.rs", "")
    pages = "\n".join(DOC_COMMENT.findall(root)) + texts.get("README.md", "")
    for feature in sorted(features):
        if f"`{feature}`" not in pages:
            yield f"neither README.md nor src/lib.rs describes the feature `{feature}`"
    docs = (package["metadata"] or {}).get("docs", {}).get("rs")
    if features and docs is None:
        yield "Cargo.toml has features, but no [package.metadata.docs.rs]"
    docs = docs or {}
    shown = features if docs.get("all-features") else set(docs.get("features", []))
    if "etcd" in shown:
        yield "docs.rs would build the feature `etcd`, which needs protoc"
    has_gates = any(path.startswith("src/") and "#[cfg(feature" in text for path, text in texts.items())
    if shown and has_gates and "#![cfg_attr(docsrs, feature(doc_cfg))]" not in root:
        yield "src/lib.rs lacks #![cfg_attr(docsrs, feature(doc_cfg))], so docs.rs would not mark items with their features"


def references(path, text):
    """The paths in the package that a file names."""
    folder = posixpath.dirname(path)
    prose = text
    if path.endswith(".rs"):
        prose = "\n".join(DOC_COMMENT.findall(text))
        yield from (posixpath.join(folder, name) for name in INCLUDE.findall(text))
        yield from (posixpath.join(folder, posixpath.dirname(name)) for name in INCLUDE_BEGINNING.findall(text))
        yield from (name if end == '"' else posixpath.dirname(name) for name, end in FROM_MANIFEST.findall(text))
    for inline, defined in LINK.findall(CODE.sub("", prose)):
        target = unquote((inline or defined).partition("#")[0])
        # The others are URLs, headings of the same page, or items for rustdoc.
        if ":" not in target and re.search(r"[./]", target):
            yield posixpath.join(folder, target)


def reference_faults(files, texts):
    present = {str(place) for path in files for place in [path, *Path(path).parents]}
    for path, text in texts.items():
        for target in map(posixpath.normpath, references(path, text)):
            if target not in present:
                yield f"{path} needs {target}, which is not in the package"


def faults(package, archive):
    files = contents(archive)
    texts = {path: data.decode() for path, data in files.items() if path.endswith((".rs", ".md"))}
    if archive.stat().st_size > ARCHIVE_BYTES_MAX:
        yield f"the archive has more than {ARCHIVE_BYTES_MAX} bytes"
    yield from licence_faults(files)
    yield from metadata_faults(package)
    yield from feature_faults(package, texts)
    yield from reference_faults(files, texts)


def main():
    workspace = json.loads(cargo("metadata", "--format-version=1", "--no-deps"))
    packages = [package for package in workspace["packages"] if package["publish"] != []]
    cargo("package", "--allow-dirty", "--no-verify", *(f"--package={package['name']}" for package in packages))
    folder = Path(workspace["target_directory"]) / "package"
    found = [
        f"{package['name']}: {fault}"
        for package in packages
        for fault in faults(package, folder / f"{package['name']}-{package['version']}.crate")
    ]
    print(*found, f"{len(packages)} packages, {len(found)} faults", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
