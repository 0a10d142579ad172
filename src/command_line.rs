//! Parses the command line. The help texts come from doc comments, so their Markdown is removed here.

use std::ffi::OsString;

use clap::builder::{Resettable, StyledStr};
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command, Parser};

use crate::admin::nodetool;
use crate::profile;

/// Exits after printing the help or a mistake.
///
/// # Errors
/// The outcome of a nodetool verb that has been answered without a node, or why the connection profile cannot be used.
pub fn parse<T: Parser>() -> Result<T, anyhow::Result<()>> {
    let (command, mut words) = (definition::<T>(), std::env::args_os().collect::<Vec<OsString>>());
    let admin = command.find_subcommand("admin").filter(|_| words.get(1).is_some_and(|word| word == "admin"));
    let is_admin = admin.is_some();
    if let Some(admin) = admin {
        words = nodetool::respell(words, |word| admin.find_subcommand(word).is_some());
    }
    let command = profile::apply(command, &mut words).map_err(Err)?;
    let error = match command.try_get_matches_from(words).and_then(|matches| T::from_arg_matches(&matches)) {
        Ok(arguments) => return Ok(arguments),
        Err(error) => error,
    };
    let verb =
        error.get(ContextKind::InvalidSubcommand).filter(|_| is_admin && error.kind() == ErrorKind::InvalidSubcommand);
    match verb.and_then(|verb| nodetool::answer(&verb.to_string())) {
        Some(answer) => Err(answer.map(|line| say!("{line}"))),
        None => error.exit(),
    }
}

/// The command line with its help texts as users see them.
pub fn definition<T: Parser>() -> Command {
    without_markdown(profile::add_flag(T::command()))
}

fn without_markdown(command: Command) -> Command {
    let rewritten = |text: Option<&StyledStr>| Resettable::from(text.map(|text| StyledStr::from(plain(text))));
    let (about, long_about) = (rewritten(command.get_about()), rewritten(command.get_long_about()));
    let plain_argument = |argument: Arg| {
        let (help, long_help) = (rewritten(argument.get_help()), rewritten(argument.get_long_help()));
        argument.help(help).long_help(long_help)
    };
    command.about(about).long_about(long_about).mut_args(plain_argument).mut_subcommands(without_markdown)
}

/// Removes backticks and the marks of bold text, and keeps only the text of links.
fn plain(markdown: &StyledStr) -> String {
    let mut text = markdown.to_string().replace('`', "").replace("**", "");
    while let Some((open, (middle, close))) = text.find("](").and_then(|middle| {
        let close = text[middle..].find(')').map(|length| (middle, middle + length));
        text[..middle].rfind('[').zip(close)
    }) {
        text.replace_range(middle..=close, "");
        text.remove(open);
    }
    text
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    fn built() -> Command {
        let mut command = definition::<crate::Arguments>();
        command.build();
        command
    }

    #[test]
    fn no_help_has_markdown() {
        fn check(command: &mut Command) {
            let help = command.render_long_help().to_string();
            assert!(!["`", "](", "**"].iter().any(|mark| help.contains(mark)), "{help}");
            command.get_subcommands_mut().for_each(check);
        }
        check(&mut built());
        assert_eq!(plain(&"see [`a` b](admin.md#over-http) and [e](f), [g]".into()), "see a b and e, [g]");
    }

    fn describe_arguments(command: &Command, is_shown: impl Fn(&Arg) -> bool, out: &mut String) {
        let shown = command.get_arguments().filter(|argument| !argument.is_hide_set() && argument.get_id() != "help");
        for argument in shown.filter(|argument| is_shown(argument)) {
            let short = argument.get_short().map(|short| format!("`-{short}`, ")).unwrap_or_default();
            let values = argument.get_possible_values().into_iter().map(|value| format!("`{}`", value.get_name()));
            let mut notes = String::new();
            if argument.get_action().takes_values() {
                notes
                    .extend(values.reduce(|all, value| format!("{all}, {value}")).map(|all| format!(" One of {all}.")));
                notes.extend(
                    argument.get_default_values().iter().map(|value| format!(" Default: `{}`.", value.display())),
                );
            }
            // A browser would take a placeholder in angle brackets for a tag.
            let help = argument.get_help().map(ToString::to_string).unwrap_or_default().replace('<', "\\<");
            writeln!(out, "- {short}`{argument}`: {}.{notes}", help.trim_end_matches('.')).unwrap();
        }
    }

    fn listed(parent: &Command) -> impl Iterator<Item = &Command> {
        parent.get_subcommands().filter(|verb| !verb.is_hide_set() && verb.get_name() != "help")
    }

    fn describe_verbs(parent: &Command, prefix: &str, out: &mut String) {
        for verb in listed(parent) {
            let (name, about) = (format!("{prefix}{}", verb.get_name()), verb.get_about().unwrap().to_string());
            let aliases: String = verb.get_all_aliases().map(|alias| format!(" Also spelled `{alias}`.")).collect();
            writeln!(out, "\n### {name}\n\n{}.{aliases}\n", about.trim_end_matches('.')).unwrap();
            describe_arguments(verb, |argument| !argument.is_global_set(), out);
            describe_verbs(verb, &format!("{name} "), out);
        }
    }

    /// Compares a page with this text, or writes the page if `STARLING_BLESS` is set.
    fn check_page(name: &str, text: &str) {
        let note = "Generated from the help texts. `STARLING_BLESS=1 cargo t --bin starling manual` rewrites it.";
        let page = format!("<!-- {note} -->\n{}", text.replace("\n\n\n", "\n\n"));
        let path = format!("{}/docs/manual/{name}", std::env::var("CARGO_MANIFEST_DIR").unwrap());
        if std::env::var_os("STARLING_BLESS").is_some() {
            std::fs::write(&path, &page).unwrap();
        }
        assert!(
            std::fs::read_to_string(path).unwrap() == page,
            "{name} is outdated: run this test with STARLING_BLESS=1"
        );
    }

    #[test]
    fn the_reference_in_the_manual_is_current() {
        let command = built();
        let admin = command.find_subcommand("admin").unwrap();
        let mut page =
            "# Reference of `starling admin`\n\n[Operating a cluster](admin.md) explains how the commands are \
                        used.\n\n## Options of all commands\n\n"
                .to_owned();
        describe_arguments(admin, |_| true, &mut page);
        page += "\n## Commands\n";
        describe_verbs(admin, "", &mut page);
        page += "\n## Verbs of nodetool that Starling does not have\n\nEach prints one line with the text below.\n\n";
        check_page("admin-reference.md", &(page + &nodetool::manual_table()));
    }

    #[test]
    fn the_commands_in_the_manual_are_current() {
        let mut page = "# Commands\n\nOne binary has all these commands. `--help` prints the same texts.\n".to_owned();
        for command in listed(&built()) {
            let (name, about) = (format!("starling {}", command.get_name()), command.get_about().unwrap().to_string());
            writeln!(page, "\n## {name}\n\n{}.\n", about.trim_end_matches('.')).unwrap();
            if command.get_name() == "admin" {
                page += "Its commands and flags have [their own page](admin-reference.md).\n";
            } else {
                describe_arguments(command, |_| true, &mut page);
                describe_verbs(command, &format!("{name} "), &mut page);
            }
        }
        check_page("commands.md", &page);
    }
}
