//! Lets the console's editor use the parser: to find the statements of a script, and to complete a word.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use starling_cql_advice::comments::without_comments;
use starling_cql_advice::complete::Context;
use starling_cql_lite::lexer::{Lexer, TokenKind};
use starling_cql_lite::parser::split_statements;

use super::names::{kind_in, names_in};
use crate::server::admin::answer;
use crate::server::admin::reports::member_cluster_state;
use crate::server::management::reports::Reports;

/// The most completions in one answer.
const WORDS_MAX: usize = 100;

#[derive(Deserialize)]
pub(super) struct Script {
    script: String,
}

/// The text on both sides of the cursor, and the keyspace in use.
#[derive(Deserialize)]
pub(super) struct Typing {
    before: String,
    #[serde(default)]
    after: String,
    keyspace: Option<String>,
}

/// Adds a semicolon to each CONSISTENCY command, which ends with its line as in the shell. The line numbers stay the same.
fn with_ended_commands(script: &str) -> String {
    let (mut lexer, mut text, mut copied) = (Lexer::new(script), String::new(), 0);
    let (mut begins_statement, mut is_command) = (true, false);
    loop {
        let token = lexer.next_token();
        if token.kind == TokenKind::Eof {
            return text + &script[copied..];
        }
        if is_command && script[copied..token.start].contains(['\n', '\r']) {
            text.push(';');
            begins_statement = true;
        }
        if begins_statement {
            is_command = script[token.start..token.end].eq_ignore_ascii_case("consistency");
        }
        begins_statement = token.kind == TokenKind::Semicolon;
        text.push_str(&script[copied..token.end]);
        copied = token.end;
    }
}

/// The statements of a script, each with the number of its first line. The last statement needs no semicolon.
pub(super) async fn split(Json(Script { script }): Json<Script>) -> Response {
    let build = move || {
        let script = with_ended_commands(&without_comments(&script));
        let (found, mut line, mut counted) = (split_statements(&script), 1, 0);
        let mut statements = Vec::new();
        for statement in found.statements.iter().chain(&found.rest) {
            line += script[counted..statement.offset].matches('\n').count();
            counted = statement.offset;
            statements.push(json!({ "text": statement.text, "line": line }));
        }
        Ok(json!({ "statements": statements }))
    };
    answer(tokio::task::spawn_blocking(build).await)
}

/// The text of the editor without `#` comments and with ended commands, and the offset of the cursor in it.
fn editor_text(before: &str, after: &str) -> (String, usize) {
    let (before, after) = (without_comments(before), without_comments(after));
    // The word that stands for the cursor ends a command on the line before.
    let mut text = with_ended_commands(&format!("{before} cursor"));
    text.truncate(text.strip_suffix(" cursor").map_or(text.len(), str::len));
    let cursor = text.len();
    (text + &after, cursor)
}

/// The letters before the cursor, and the words that can replace them.
pub(super) async fn complete(State(reports): State<Arc<Reports>>, Json(typing): Json<Typing>) -> Response {
    let build = move || {
        let (cluster, Typing { before, after, keyspace }) = (member_cluster_state(&reports)?, typing);
        let (text, cursor) = editor_text(&before, &after);
        let names = names_in(cluster.schema());
        let kind = |keyspace: &str, name: &str| kind_in(cluster.schema(), keyspace, name);
        let context = Context::new(&text, cursor, &names, &kind, keyspace.as_deref());
        let (start, words) = context.complete(Context::for_statement);
        let words: Value = words.into_iter().take(WORDS_MAX).collect();
        Ok(json!({ "typed": &text[start..cursor], "words": words }))
    };
    answer(tokio::task::spawn_blocking(build).await)
}
