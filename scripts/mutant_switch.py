"""Combines mutants of a Rust file into one source, in which a variable selects the active one.

Each function that a mutant changes gets a `match` with one copy of its body for each mutant. One
build then serves all mutants. Functions are found by their indentation, so the source must be
formatted with rustfmt.
"""

import re
from collections import defaultdict

# Holds the number of the active mutant. Without it, the program runs the original code.
VARIABLE = "CAUSET_TEST_MUTANT"
# Appended to the root of the crate.
SELECTOR = f"""
fn active_mutant() -> u32 {{
    static NUMBER: std::sync::OnceLock<u32> = std::sync::OnceLock::new();
    *NUMBER.get_or_init(|| std::env::var("{VARIABLE}").map_or(0, |it| it.parse().unwrap()))
}}
"""
FUNCTION = re.compile(
    r"""
    ^(?P<signature>(?P<indent>\ *)(pub(\(.*\))?\ )?(const\ |async\ )?fn\ (.*[^{};\n]\n)*.*\{\n)
    (?P<body>(.*\n)*?)
    (?P=indent)\}\n
    """,
    re.MULTILINE | re.VERBOSE,
)


class UnswitchableError(Exception):
    """A mutant changes code that cannot be selected at run time."""


def surroundings(source: str) -> str:
    """Returns the source without the bodies of its functions."""
    return FUNCTION.sub(r"\g<signature>", source)


def arm(pattern: int | str, function: re.Match[str]) -> str:
    """Returns the function's body as an arm of a `match`."""
    block = f"{{\n{function['body']}}}"
    if "-> impl Iterator" in function["signature"]:
        # All arms must have one type, but each copy of a closure has its own.
        block = f"Box::new({block}) as Box<dyn Iterator<Item = _>>"
    return f"{pattern} => {block},\n"


def combine(original: str, mutants: dict[int, str]) -> str:
    """Returns a source that behaves like `mutants[n]` while mutant n is active."""
    # The mutated arms of each function, by the function's offset in the original.
    arms: defaultdict[int, str] = defaultdict(str)
    for number, mutant in mutants.items():
        if surroundings(mutant) != surroundings(original):
            raise UnswitchableError(f"mutant {number} changes code outside the body of a function")
        for before, after in zip(FUNCTION.finditer(original), FUNCTION.finditer(mutant)):
            if after["body"] != before["body"]:
                arms[before.start()] += arm(number, after)

    def switched(function: re.Match[str]) -> str:
        if function.start() not in arms:
            return function[0]
        all_arms = arms[function.start()] + arm("_", function)
        return f"{function['signature']}match crate::active_mutant() {{\n{all_arms}}}\n}}\n"

    return FUNCTION.sub(switched, original)
