//! The statements by which an import writes rows.

use starling_driver::{DriverError, PreparedStatement, Value};

use crate::copy::Job;
use crate::copy::table::{Field, Role};

/// A statement, with the index of the field for each marker other than the timestamp and the TTL.
pub(super) struct Form {
    pub statement: PreparedStatement,
    pub fields: Vec<usize>,
    pub is_update: bool,
}

pub(super) struct Forms {
    whole_row: Form,
    /// For a compact table's rows that lack one, two or more of their last clustering columns.
    prefixes: Vec<Form>,
    /// For a partition that has static values, but no row.
    pub only_statics: Option<Form>,
    /// Makes a row exist, with its key and its NOT NULL columns. It is present if KEEPTIMES has to update the row's values.
    pub marker: Option<Form>,
}

impl Forms {
    pub async fn prepare(job: &Job) -> Result<Forms, DriverError> {
        let Job { table, options, .. } = job;
        let has = |role| table.fields.iter().any(|field| field.role == role);
        // An INSERT of only the static values, or of one of the parts that KEEPTIMES makes, would lack the NOT NULL columns.
        let has_required = !table.rules.required.is_empty();
        let updates_rows = has_required && options.keeps_times;
        let is_in_row = |field: &Field| field.role.is_key() || field.role.is_value();
        let mut forms = Forms {
            whole_row: form(job, updates_rows && has(Role::Regular), is_in_row).await?,
            prefixes: Vec::new(),
            only_statics: None,
            marker: None,
        };
        if has(Role::Static) {
            let is_used = |field: &Field| matches!(field.role, Role::PartitionKey | Role::Static);
            forms.only_statics = Some(form(job, has_required, is_used).await?);
        }
        if updates_rows {
            let is_used = |field: &Field| field.role.is_key() || table.rules.required.contains(&field.name);
            forms.marker = Some(form(job, false, is_used).await?);
        }
        for length in (1..table.clustering.len()).rev().filter(|_| table.rules.is_compact) {
            let is_used = |field: &Field| is_in_row(field) && !table.clustering[length..].contains(&field.name);
            forms.prefixes.push(form(job, false, is_used).await?);
        }
        Ok(forms)
    }

    /// The form for a row. The error is the reason for rejecting the row.
    pub fn for_row(&self, fields: &[Field], values: &[Value]) -> Result<&Form, String> {
        let fits = |form: &&Form| {
            (0..fields.len()).all(|index| {
                fields[index].role != Role::Clustering || form.fields.contains(&index) != is_absent(&values[index])
            })
        };
        self.prefixes.iter().find(fits).unwrap_or(&self.whole_row).checked(fields, values)
    }
}

impl Form {
    /// Fails unless the values have the key that the statement needs.
    pub fn checked(&self, fields: &[Field], values: &[Value]) -> Result<&Form, String> {
        match self.fields.iter().find(|index| fields[**index].role.is_key() && is_absent(&values[**index])) {
            Some(index) => Err(format!("{} has no value, but it is in the primary key", fields[*index].name)),
            None => Ok(self),
        }
    }
}

pub(super) fn is_absent(value: &Value) -> bool {
    matches!(value, Value::Null | Value::Unset)
}

async fn form(
    Job { session, table, .. }: &Job,
    is_update: bool,
    is_used: impl Fn(&Field) -> bool,
) -> Result<Form, DriverError> {
    let mut fields: Vec<usize> = (0..table.fields.len()).filter(|index| is_used(&table.fields[*index])).collect();
    let listed = |fields: &[usize], separator: &str, part: fn(&str) -> String| {
        fields.iter().map(|index| part(&table.fields[*index].selector)).collect::<Vec<_>>().join(separator)
    };
    let using = if table.rules.is_transactional { "USING TTL ?" } else { "USING TIMESTAMP ? AND TTL ?" };
    let is_update = is_update || table.has_counters();
    let cql = if is_update {
        fields.sort_by_key(|index| table.fields[*index].role.is_key());
        let (values, key) = fields.split_at(fields.partition_point(|index| !table.fields[*index].role.is_key()));
        let changes = match table.has_counters() {
            true => format!("SET {}", listed(values, ", ", |name| format!("{name} = {name} + ?"))),
            false => format!("{using} SET {}", listed(values, ", ", |name| format!("{name} = ?"))),
        };
        format!("UPDATE {} {changes} WHERE {}", table.name, listed(key, " AND ", |name| format!("{name} = ?")))
    } else {
        let (names, markers) = (listed(&fields, ", ", str::to_owned), listed(&fields, ", ", |_| "?".to_owned()));
        format!("INSERT INTO {} ({names}) VALUES ({markers}) {using}", table.name)
    };
    Ok(Form { statement: session.prepare(&cql).await?, fields, is_update })
}
