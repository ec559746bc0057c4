"""What the scripts that break the protocol on purpose share: a scratch copy of this tree with the patches of tests/mutants/.

Not a command of its own. Only Python's standard library.
"""

import json
import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from mutant_switch import SELECTOR, VARIABLE, UnswitchableError, combine

ROOT = Path(__file__).resolve().parent.parent
PATCHES = ROOT / "tests" / "mutants"
SCRATCH = ROOT / "target" / "mutants"


class Failed(Exception):
    """The script cannot go on with this patch."""


def patches(prefixes=None):
    """All patches, or those whose name begins with one of `prefixes`, each of which must name one."""
    everything = sorted(PATCHES.glob("*.patch"))
    for prefix in prefixes or ():
        if not any(patch.stem.startswith(prefix) for patch in everything):
            raise Failed(f"there is no mutant {prefix}")
    return [patch for patch in everything if not prefixes or patch.stem.startswith(tuple(prefixes))]


def broken_rule(patch):
    top = patch.read_text().split("\n--- ", 1)[0]
    rule = re.search(r"^Breaks: (.*)$", top, re.M)
    if not rule:
        raise Failed(f"{patch.name} does not say what it breaks")
    return rule.group(1).rstrip(".")


def number(patch: Path) -> int:
    return int(patch.stem.partition("-")[0])


def selecting(patch: Path | None) -> dict[str, str]:
    """Returns the variable that activates this mutant, or no mutant."""
    return {VARIABLE: str(number(patch) if patch else 0)}


def changed_paths(patch: Path) -> list[str]:
    return re.findall(r"^\+\+\+ b/(\S+)", patch.read_text(), re.M)


def patched_files(patch: Path) -> dict[str, str]:
    """Returns the new text of each file that the patch changes."""
    names = changed_paths(patch)
    with tempfile.TemporaryDirectory(prefix="causet-mutant-") as folder:
        tree = Path(folder)
        for name in names:
            (tree / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, tree / name)
        apply(patch, tree)
        return {name: (tree / name).read_text() for name in names}


def switched_files() -> dict[str, str]:
    """Returns the text of each file that differs in a tree with all mutants."""
    mutants: dict[str, dict[int, str]] = {}
    for patch in patches():
        for name, text in patched_files(patch).items():
            mutants.setdefault(name, {})[number(patch)] = text
    try:
        files = {name: combine((ROOT / name).read_text(), mutants[name]) for name in mutants}
    except UnswitchableError as error:
        raise Failed(error) from error
    return {**files, "src/lib.rs": (ROOT / "src/lib.rs").read_text() + SELECTOR}


def copy_tree(tree, replaced: dict[str, str]):
    """Makes `tree` a copy of what is in git's care here. Files that have not changed keep their times, so that cargo
    builds again only what a patch has touched."""
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, check=True, capture_output=True, text=True).stdout
    wanted = {name for name in listed.split("\0") if name and (ROOT / name).is_file()}
    if tree.exists():
        for found in [path for path in tree.rglob("*") if path.is_file()]:
            if str(found.relative_to(tree)) not in wanted:
                found.unlink()
    for name in wanted:
        source, target = ROOT / name, tree / name
        target.parent.mkdir(parents=True, exist_ok=True)
        content = replaced[name].encode() if name in replaced else source.read_bytes()
        if not target.exists() or target.read_bytes() != content:
            target.write_bytes(content)
            shutil.copymode(source, target)


def apply(patch, tree):
    # A tree of its own: git must not take it for a folder of this repository.
    environment = {**os.environ, "GIT_CEILING_DIRECTORIES": str(tree.parent)}
    done = subprocess.run(["git", "apply", str(patch)], cwd=tree, env=environment, capture_output=True, text=True)
    if done.returncode:
        raise Failed(f"{patch.name} does not apply any more: {done.stderr.strip()}")


def build(scratch: Path, *arguments: str) -> dict[str, Path]:
    """Runs cargo in a tree with all mutants, and returns the programs by keys like `bin/causet`."""
    copy_tree(scratch / "tree", switched_files())
    command = ["cargo", *arguments, "--quiet", "--message-format=json-render-diagnostics"]
    command += ["--target-dir", str(scratch / "target")]
    done = subprocess.run(command, cwd=scratch / "tree", capture_output=True, text=True)
    if done.returncode:
        raise Failed(f"the mutants do not build:\n{done.stderr}")
    messages = map(json.loads, done.stdout.splitlines())
    built = [(it["target"], Path(it["executable"])) for it in messages if it.get("executable")]
    return {f"{target['kind'][0]}/{target['name']}": path for target, path in built}
