//! The table of a COPY, and the fields that a file has for it.

use starling_driver::{CqlError, CqlType, DriverError, Session};

use super::statement::CopyStatement;
use crate::error_text::Failure;
use crate::language::quoted;
use crate::language::suggest::nearest;
use crate::table_rules::TableRules;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    PartitionKey,
    Clustering,
    Static,
    Regular,
    /// The write time of the field with this index. A collection has a list of them.
    WriteTime(usize),
    /// The TTL of the field with this index. A collection has a list of them.
    Ttl(usize),
}

impl Role {
    pub fn is_key(self) -> bool {
        matches!(self, Role::PartitionKey | Role::Clustering)
    }

    pub fn is_value(self) -> bool {
        matches!(self, Role::Static | Role::Regular)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Field {
    /// Its name in a header.
    pub name: String,
    /// Its name in a statement.
    pub selector: String,
    pub role: Role,
    pub cql_type: CqlType,
    /// Whether it is a list that is not frozen. Writing one twice with the same timestamp doubles its elements.
    pub is_open_list: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    /// `keyspace.table` for statements.
    pub name: String,
    /// The default name of files about this table, without an extension.
    pub file_stem: String,
    /// The selectors of the partition key, with commas.
    pub partition_key: String,
    /// The names of the clustering columns, in their order.
    pub clustering: Vec<String>,
    pub keyspace: String,
    /// The fields whose columns have a mask. It is loaded only for an export.
    pub masked: Vec<String>,
    pub rules: TableRules,
    pub fields: Vec<Field>,
    /// Whether the statement lists the columns.
    pub is_listed: bool,
}

/// An import fills a primary key of one uuid column with this name itself, if the file has no field for it.
pub(super) const GENERATED_KEY: &str = "copy_row_id";

/// A row of `system_schema.columns`: the name, the kind, the position in the key, and the type.
type Definition = (String, String, i32, String);

fn role_of((_, kind, ..): &Definition) -> Role {
    match kind.as_str() {
        "partition_key" => Role::PartitionKey,
        "clustering" => Role::Clustering,
        "static" => Role::Static,
        _ => Role::Regular,
    }
}

/// A name without regard to letter case, spaces and underscores, as people vary it in a header.
pub(super) fn loosely(name: &str) -> String {
    let letters = name.chars().filter(|c| !c.is_whitespace() && !"_-\"\u{feff}".contains(*c));
    // A name like `--` must not match an empty field.
    Some(letters.flat_map(char::to_lowercase).collect())
        .filter(|letters: &String| !letters.is_empty())
        .unwrap_or_else(|| name.trim().to_owned())
}

/// Whether a text can be the name of a field.
pub(super) fn is_like_name(text: &str) -> bool {
    text.trim().starts_with(char::is_alphabetic) && text.len() <= 64 && !text.contains(['@', '\n'])
}

/// Whether a first row may be a header: it has only names, and one of them is a column's or each shares a word with its column.
pub(super) fn resembles_header(fields: &[Field], texts: &[&str]) -> bool {
    let words = |name: &str| -> Vec<String> {
        name.split(|c: char| !c.is_alphanumeric()).filter(|word| word.len() > 1).map(str::to_lowercase).collect()
    };
    let shares_word = |(field, text): (&Field, &&str)| words(text).iter().any(|word| words(&field.name).contains(word));
    let names_column = |text: &&str| fields.iter().any(|field| loosely(&field.name) == loosely(text));
    !texts.is_empty()
        && texts.iter().all(|text| is_like_name(text))
        && (texts.iter().any(names_column) || fields.iter().zip(texts).all(shares_word))
}

/// The columns of a table that statements can name, in the order of cqlsh: the key, and then the other columns by name.
async fn definitions(session: &Session, keyspace: &str, table: &str) -> Result<Vec<Definition>, DriverError> {
    let query = "SELECT column_name, kind, position, type FROM system_schema.columns WHERE keyspace_name = ? AND table_name = ?";
    let mut all: Vec<Definition> = session.cql(query, (keyspace, table)).all().await?;
    if all.is_empty() {
        return Ok(all);
    }
    // A compact table lists hidden columns too. If its clustering column is hidden, it lists its regular columns as static.
    let visible = session.prepare(&format!("SELECT * FROM {}.{}", quoted(keyspace), quoted(table))).await?.columns();
    all.retain(|definition| visible.iter().any(|column| column.name == definition.0));
    if all.iter().all(|column| role_of(column) != Role::Clustering) {
        all.iter_mut()
            .filter(|column| role_of(column) == Role::Static)
            .for_each(|column| column.1 = "regular".to_owned());
    }
    all.sort_by_key(|column| (role_of(column).min(Role::Static), column.2, column.0.clone()));
    Ok(all)
}

async fn masked_columns(session: &Session, keyspace: &str, table: &str) -> Result<Vec<String>, DriverError> {
    let query = "SELECT column_name FROM system_schema.column_masks WHERE keyspace_name = ? AND table_name = ?";
    match session.cql(query, (keyspace, table)).all::<(String,)>().await {
        // Servers without masks lack this table.
        Err(DriverError::Server(CqlError::Invalid(_))) => Ok(Vec::new()),
        rows => Ok(rows?.into_iter().map(|(name,)| name).collect()),
    }
}

impl Table {
    pub async fn load(
        session: &Session,
        keyspace: &str,
        table: &str,
        statement: &CopyStatement,
        keeps_times: bool,
    ) -> Result<Table, Failure> {
        let name = format!("{}.{}", quoted(keyspace), quoted(table));
        let all = definitions(session, keyspace, table).await?;
        if all.is_empty() {
            let hint = if statement.is_import { "; WITH CREATE = true creates it from the file" } else { "" };
            return Err(format!("the table {name} does not exist{hint}").into());
        }
        let mut fields = chosen(&all, statement)?;
        for index in (0..fields.len()).filter(|_| keeps_times) {
            let Field { name, selector, role, .. } = fields[index].clone();
            for (function, time) in [("writetime", Role::WriteTime(index)), ("ttl", Role::Ttl(index))] {
                let (name, selector) = (format!("{function}({name})"), format!("{function}({selector})"));
                if role.is_value() && fields.iter().any(|field| field.name == name) {
                    return Err(format!("KEEPTIMES needs a field called {name}, but a column has that name").into());
                }
                fields.extend(role.is_value().then_some(Field {
                    name,
                    selector,
                    role: time,
                    cql_type: CqlType::Int,
                    is_open_list: false,
                }));
            }
        }
        let key = all.iter().filter(|column| role_of(column) == Role::PartitionKey).map(|column| quoted(&column.0));
        let masked = if statement.is_import { Vec::new() } else { masked_columns(session, keyspace, table).await? };
        let mut table = Table {
            rules: TableRules::read(session, &name).await?,
            file_stem: format!("import_{keyspace}_{table}"),
            partition_key: key.collect::<Vec<_>>().join(", "),
            clustering: all
                .iter()
                .filter(|column| role_of(column) == Role::Clustering)
                .map(|column| column.0.clone())
                .collect(),
            keyspace: keyspace.to_owned(),
            masked: masked.into_iter().filter(|name| fields.iter().any(|field| field.name == *name)).collect(),
            is_listed: statement.columns.is_some(),
            name,
            fields,
        };
        let columns = session.prepare(&table.select()).await?.columns();
        table
            .fields
            .iter_mut()
            .zip(columns.iter())
            .for_each(|(field, column)| field.cql_type = column.cql_type.clone());
        if keeps_times && table.has_counters() {
            return Err("KEEPTIMES does not work with counters: their write times cannot be set".into());
        }
        Ok(table)
    }

    pub fn select(&self) -> String {
        let selectors: Vec<&str> = self.fields.iter().map(|field| field.selector.as_str()).collect();
        format!("SELECT {} FROM {}", selectors.join(", "), self.name)
    }

    pub fn has_counters(&self) -> bool {
        self.fields.iter().any(|field| field.cql_type == CqlType::Counter)
    }

    /// The index of the [`GENERATED_KEY`], if the table has such a key.
    pub fn generated_key(&self) -> Option<usize> {
        let mut key = self.fields.iter().enumerate().filter(|(_, field)| field.role.is_key());
        let (index, field) = key.next().filter(|_| key.next().is_none())?;
        (field.name.starts_with(GENERATED_KEY) && field.cql_type == CqlType::Uuid).then_some(index)
    }

    /// The index of the field that a name in a file means: the one with exactly that name, or else the only similar one.
    pub fn field_named(&self, name: &str) -> Option<usize> {
        let mut similar = (0..self.fields.len()).filter(|index| loosely(&self.fields[*index].name) == loosely(name));
        let only = similar.next().filter(|_| similar.next().is_none());
        self.fields.iter().position(|field| field.name == name).or(only)
    }
}

/// The fields for the columns that the statement lists, or for all. Their types are not known yet.
fn chosen(all: &[Definition], statement: &CopyStatement) -> Result<Vec<Field>, String> {
    let mut names = statement.columns.clone().unwrap_or_else(|| all.iter().map(|column| column.0.clone()).collect());
    if statement.is_import && all[0].0.starts_with(GENERATED_KEY) && !names.contains(&all[0].0) {
        names.push(all[0].0.clone());
    }
    if let Some(missing) =
        all.iter().find(|column| statement.is_import && role_of(column).is_key() && !names.contains(&column.0))
    {
        return Err(format!("the columns must include {}, which is in the primary key", quoted(&missing.0)));
    }
    let field = |name: String| {
        let Some(column) = all.iter().find(|column| column.0 == name) else {
            let meant = nearest(&name, all.iter().map(|column| column.0.as_str()));
            let hint = meant.map(|meant| format!(". Did you mean {}?", quoted(meant)));
            return Err(format!("the table has no column {}{}", quoted(&name), hint.unwrap_or_default()));
        };
        let is_open_list = column.3.starts_with("list<");
        Ok(Field { selector: quoted(&name), name, role: role_of(column), cql_type: CqlType::Blob, is_open_list })
    };
    names.into_iter().map(field).collect()
}
