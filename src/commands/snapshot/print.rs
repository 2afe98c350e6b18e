//! The status of a snapshot in the formats of etcdutl, byte for byte, because scripts read them. So
//! its table and its decimal sizes differ from those of other commands.

use node::backup::Status;
use node::util::go_format;

use super::arguments::Format;

/// The output of `snapshot status`.
pub fn status(status: &Status, format: Format) -> String {
    let Status { hash, revision, total_keys, total_size, version } = status;
    let size = go_format::bytes(*total_size);
    match format {
        Format::Simple => {
            format!("{hash:x}, {revision}, {total_keys}, {size}, {version}\n")
        }
        Format::Fields => format!(
            "\"Hash\" : {hash}\n\"Revision\" : {revision}\n\"Keys\" : {total_keys}\n\"Size\" : {total_size}\n\"Version\" : {version}\n"
        ),
        Format::Json => {
            let version = serde_json::Value::from(version.as_str());
            format!(
                "{{\"hash\":{hash},\"revision\":{revision},\"totalKey\":{total_keys},\"totalSize\":{total_size},\"version\":{version}}}\n"
            )
        }
        Format::Table => table(
            &["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"],
            &[&format!("{hash:x}"), &revision.to_string(), &total_keys.to_string(), &size, version],
        ),
    }
}

/// A framed table of one row, with centred headings and right-aligned cells.
fn table(heading: &[&str], row: &[&str]) -> String {
    let widths: Vec<usize> = heading.iter().zip(row).map(|(a, b)| a.len().max(b.len())).collect();
    let rule: String = widths.iter().map(|width| format!("+{}", "-".repeat(width + 2))).collect();
    let heading: String =
        heading.iter().zip(&widths).map(|(cell, width)| format!("| {cell:^width$} ")).collect();
    let row: String =
        row.iter().zip(&widths).map(|(cell, width)| format!("| {cell:>width$} ")).collect();
    format!("{rule}+\n{heading}|\n{rule}+\n{row}|\n{rule}+\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_formats_are_those_of_etcdutl() {
        let example = Status {
            hash: 0xab12,
            revision: 5,
            total_keys: 3,
            total_size: 20_480,
            version: "3.6.0".into(),
        };
        assert_eq!(status(&example, Format::Simple), "ab12, 5, 3, 20 kB, 3.6.0\n");
        let json = "{\"hash\":43794,\"revision\":5,\"totalKey\":3,\"totalSize\":20480,\"version\":\"3.6.0\"}\n";
        assert_eq!(status(&example, Format::Json), json);
    }
}
