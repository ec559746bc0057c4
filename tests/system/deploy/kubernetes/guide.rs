//! Reads the code blocks of the guide, so that the tests run what its readers would.

const GUIDE: &str = include_str!("../../../../deploy/kubernetes/README.md");

/// Returns the joined code blocks in `language` below the heading `section`.
pub(super) fn code(section: &str, language: &str) -> String {
    let (_, rest) = GUIDE.split_once(&format!("\n## {section}\n")).unwrap();
    let blocks = rest.split("\n## ").next().unwrap().split("```");
    let blocks = blocks.skip(1).step_by(2);
    let code = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'));
    code.collect()
}

/// Returns the shell commands of `section`, each as one line.
pub(super) fn commands(section: &str) -> Vec<String> {
    let code = code(section, "sh").replace("\\\n", "");
    code.lines().map(str::to_owned).collect()
}

/// Returns the first command of `section` that begins with `start`.
pub(super) fn command(section: &str, start: &str) -> String {
    let mut commands = commands(section).into_iter();
    commands.find(|it| it.starts_with(start)).unwrap()
}

/// Splits a command that has no space between quotes.
pub(super) fn words(command: &str) -> Vec<&str> {
    let words = command.split_whitespace();
    words.map(|word| word.trim_matches('\'')).collect()
}
