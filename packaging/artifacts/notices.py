"""The licences of everything that is linked into klamm, with their texts."""

import json
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .project import ROOT, VERSION, Architecture, output

# They ask for a notice, and for nothing else.
ALLOWED = {
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BSL-1.0",
    "ISC",
    "MIT",
    "MIT-0",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
}
LICENCE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.rs$)", re.I)
# zstd offers the GPL as an alternative. klamm uses it under its BSD licence.
NOT_CHOSEN = "zstd/COPYING"
# Each of them offers this licence, among others.
STANDARD_LIBRARY = (
    "Rust's standard library, with addr2line, adler2, cfg-if, compiler_builtins, gimli, "
    "hashbrown, libc, memchr, miniz_oxide, object and rustc-demangle"
)
RULE = "=" * 100


@dataclass(frozen=True)
class Part:
    title: str
    licence: str
    texts: list[str]


def is_allowed(expression: str) -> bool:
    """Whether an SPDX expression can be met with the allowed licences alone."""
    # Old manifests write a slash for OR. An exception only adds permissions.
    text = re.sub(r"\s+WITH\s+[\w.-]+", "", expression.replace("/", " OR "))
    while inner := re.search(r"\(([^()]*)\)", text):
        text = text.replace(inner[0], "MIT" if is_allowed(inner[1]) else "other")
    choices = text.split(" OR ")
    return any(all(it.strip() in ALLOWED for it in choice.split(" AND ")) for choice in choices)


def linked_crates(architecture: Architecture) -> list[dict[str, Any]]:
    """`cargo metadata` alone would count the dependencies that only tests switch on."""
    tree = output(
        *("cargo", "tree", "--locked", "--package", "klamm", "--target", architecture.target),
        *("--edges", "normal,no-proc-macro", "--prefix", "none", "--format", "{p}"),
    )
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    metadata = output(
        *("cargo", "metadata", "--locked", "--format-version", "1"),
        *("--filter-platform", architecture.target),
    )
    packages = [it for it in json.loads(metadata)["packages"] if it["source"]]
    return [it for it in packages if (it["name"], f"v{it['version']}") in linked]


def of_crate(crate: dict[str, Any]) -> Part:
    title, licence = f"{crate['name']} {crate['version']}", crate["license"] or "no licence"
    if not is_allowed(licence):
        sys.exit(
            f"{title} has the licence '{licence}', which klamm's packages may not contain; "
            "use another library, or read the licence and add it to packaging/artifacts/notices.py"
        )
    folder = Path(crate["manifest_path"]).parent
    # Also in subfolders: the crates of C libraries contain their sources.
    files = [it for it in sorted(folder.rglob("*")) if it.is_file() and LICENCE_FILE.match(it.name)]
    texts = [it.read_text(errors="replace") for it in files if not it.match(NOT_CHOSEN)]
    if not texts and "Apache-2.0" not in licence:
        sys.exit(f"{title} has no licence file, so its notice must be added by hand")
    return Part(title, licence, texts or [(ROOT / "LICENSE").read_text()])


def of_debian_package(name: str, title: str, licence: str, copyright: Path, common: str) -> Part:
    """A part under the GPL or the LGPL, whose source Debian keeps."""
    source = f"Debian's build {name}. Its source is at https://snapshot.debian.org/.\n"
    text = Path("/usr/share/common-licenses", common).read_text()
    return Part(title, licence, [source, copyright.read_text(), text])


def glibc(architecture: Architecture) -> Part:
    package = "libc6-dev" if architecture.is_native else f"libc6-dev-{architecture.name}-cross"
    version = output("dpkg-query", "--show", "--showformat=${Version}", package)
    copyright = Path("/usr/share/doc", package, "copyright")
    title = "GNU C Library (to link another version, build klamm from its source)"
    return of_debian_package(f"{package} {version}", title, "LGPL-2.1+", copyright, "LGPL-2.1")


def of_binary(architecture: Architecture, is_static: bool) -> str:
    parts = [
        Part(STANDARD_LIBRARY, "Apache-2.0", [(ROOT / "LICENSE").read_text()]),
        Part(
            "the scripts of the console",
            "MIT AND Apache-2.0",
            [(ROOT / "src/console/assets/vendor/LICENSES.txt").read_text()],
        ),
        *([glibc(architecture)] if is_static else []),
        *map(of_crate, linked_crates(architecture)),
    ]
    return render(f"klamm {VERSION} contains the following software.", parts)


def render(introduction: str, parts: list[Part]) -> str:
    """Lists the parts, and then each text once, with the parts that it belongs to."""
    owners: dict[str, list[str]] = {}
    for part in parts:
        for text in part.texts:
            owners.setdefault(text.strip("\n"), []).append(part.title)
    listed = "".join(f"{part.title}: {part.licence}\n" for part in parts)
    sections = ["\n".join([RULE, *titles, RULE, "", text, ""]) for text, titles in owners.items()]
    return "\n".join([f"{introduction}\n", listed, *sections])
