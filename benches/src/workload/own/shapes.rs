//! The shapes: workloads that are described by the files in `benches/shapes`, which the binary includes.

use anyhow::{Context, Result};

use super::File;
use crate::args::Workload;

/// The text of the workload's file, or `None` if the workload is not a shape.
pub fn text(workload: Workload) -> Option<&'static str> {
    match workload {
        Workload::Newest => Some(include_str!("../../../shapes/newest.yaml")),
        Workload::Messages => Some(include_str!("../../../shapes/messages.yaml")),
        Workload::Documents => Some(include_str!("../../../shapes/documents.yaml")),
        Workload::Element => Some(include_str!("../../../shapes/element.yaml")),
        Workload::Scan => Some(include_str!("../../../shapes/scan.yaml")),
        _ => None,
    }
}

/// Parses the file of a shape. `partitions` replaces the number of distinct values of the partition key, which every
/// shape names first in its `load`.
///
/// # Errors
/// The file has a mistake, or loads nothing.
pub fn parse(text: &str, partitions: Option<u32>) -> Result<File> {
    let mut file = File::parse(text)?;
    if let Some(partitions) = partitions {
        let name = file.load.first().and_then(|load| load.value.every.first()).context("the shape loads nothing")?;
        let key = file.columns.get_mut(name).with_context(|| format!("the shape has no column `{name}`"))?;
        key.value.distinct = Some(partitions.into());
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_partitions_changes_only_the_partition_key() {
        for (workload, key, partitions) in [
            (Workload::Newest, "sensor", 200),
            (Workload::Messages, "channel", 200),
            (Workload::Documents, "id", 10_000),
            (Workload::Element, "id", 200),
            (Workload::Scan, "basket", 20_000),
        ] {
            let full = parse(text(workload).unwrap(), None).unwrap();
            let small = parse(text(workload).unwrap(), Some(3)).unwrap();
            assert_eq!(full.columns[key].value.distinct, Some(partitions), "{workload:?}");
            for (name, column) in &full.columns {
                let expected = if name == key { Some(3) } else { column.value.distinct };
                assert_eq!(small.columns[name].value.distinct, expected, "{workload:?}: {name}");
            }
        }
    }
}
