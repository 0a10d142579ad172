//! Shows the trace of a request, from `system_traces`.

use std::sync::Arc;
use std::time::Duration;

use starling_driver::{Column, CqlType, Row, Uuid, Value};

use super::Shell;
use crate::error_text::Failure;
use crate::language::schema::all_rows;
use crate::render::{Fitted, Screen, plain};

/// Cassandra writes a trace after it has answered. The shell looks for it this often, [`PAUSE`] apart.
const TRIES: u32 = 100;
const PAUSE: Duration = Duration::from_millis(50);

const NAMES: [&str; 5] = ["activity", "timestamp", "source", "source_elapsed", "client"];

type Trace = (Value, Option<std::time::SystemTime>, Value, Option<i32>, Value);

/// Leaves out the timestamps and the client, which would leave no room for the activities.
fn for_terminal(rows: &[Row], screen: Screen) -> String {
    let shown = [(2, CqlType::Inet), (3, CqlType::Int), (0, CqlType::Text)];
    let column = |(index, cql_type): &(usize, CqlType)| Column {
        keyspace: String::new(),
        table: String::new(),
        name: NAMES[*index].to_owned(),
        cql_type: cql_type.clone(),
    };
    let narrow =
        |row: &Row| Row::new(Arc::default(), shown.iter().map(|(index, _)| row.values()[*index].clone()).collect());
    Fitted::new(screen, false).page(&shown.each_ref().map(column), &rows.iter().map(narrow).collect::<Vec<_>>(), 1)
}

impl Shell {
    pub(super) async fn show_trace(&mut self, id: Uuid) -> Result<(), Failure> {
        let (request, began, coordinator, duration_us, client) = self.finished_trace(id).await?;
        let began_ms =
            began.and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok()).unwrap_or_default().as_millis();
        let after = |elapsed_us: i32| Value::Timestamp(began_ms as i64 + i64::from(elapsed_us / 1_000));
        let query = format!(
            "SELECT activity, to_timestamp(event_id), source, source_elapsed FROM system_traces.events WHERE session_id = {id}"
        );
        let events: Vec<Row> = all_rows(&mut self.session, &query).await?;
        let first = vec![request, after(0), coordinator.clone(), 0.into()];
        let last = vec!["Request complete".into(), after(duration_us.unwrap_or(0)), coordinator, duration_us.into()];
        let lines = [first].into_iter().chain(events.iter().map(|event| event.values().to_vec())).chain([last]);
        let rows: Vec<Row> =
            lines.map(|values| Row::new(Arc::default(), [values, vec![client.clone()]].concat())).collect();
        let table = match self.screen() {
            Some(screen) => for_terminal(&rows, screen),
            None => format!("\n{}", plain::aligned(&NAMES.map(str::to_owned), &rows)),
        };
        self.tell(&format!("Tracing session: {id}\n{table}"));
        Ok(())
    }

    async fn finished_trace(&mut self, id: Uuid) -> Result<Trace, Failure> {
        let query = format!(
            "SELECT request, started_at, coordinator, duration, client FROM system_traces.sessions WHERE session_id = {id}"
        );
        for _ in 0..TRIES {
            if let Some(trace @ (_, _, _, Some(_), _)) = all_rows::<Trace>(&mut self.session, &query).await?.pop() {
                return Ok(trace);
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(format!("this node has no finished trace {id}").into())
    }
}
