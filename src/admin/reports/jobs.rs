//! The command that lists the background jobs.

use anyhow::Result;

use super::{Column, Endpoint, Format, FormatArgument, Output, Report};

pub(super) fn list(node: &Endpoint, format: Format) -> Result<()> {
    const COLUMNS: [Column; 9] = [
        Column::text("Node", "node"),
        Column::text("Job", "name"),
        Column::text("State", "state"),
        Column::text("Progress", "progress"),
        Column::number("Max CPU %", "limit_cpu_percent"),
        Column::size("Max per second", "limit_bytes_per_second"),
        Column::duration("CPU time", "cpu_us"),
        Column::duration("Error age", "age_us"),
        Column::text("Last error", "last_error"),
    ];
    let mut report = Report::fetch(node, "jobs")?;
    report.add_age("last_error_at");
    let all = Output { top: Some(usize::MAX), format: FormatArgument { format } };
    report.show(&all, &COLUMNS, ["No node has answered.", ""])
}
