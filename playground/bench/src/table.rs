//! Aligned columns, and numbers for people.

/// The first column is text, the others are numbers.
pub fn columns(rows: &[Vec<String>]) -> String {
    text::table_with(rows, |column| column > 0)
}

/// Like [`columns`]. Those that do not fit `width` go to further tables, each with the first column.
pub fn columns_within(rows: &[Vec<String>], width: usize) -> String {
    let count = rows.first().map_or(0, Vec::len);
    let part = |from: usize, to: usize| {
        columns(&rows.iter().map(|row| [&row[..1], &row[from..to]].concat()).collect::<Vec<_>>())
    };
    let fits = |table: String| table.lines().all(|line| line.chars().count() <= width);
    let (mut parts, mut from) = (Vec::new(), 1);
    while from < count {
        let to = (from + 1..=count).rfind(|to| fits(part(from, *to))).unwrap_or(from + 1);
        parts.push(part(from, to));
        from = to;
    }
    parts.join("\n")
}

/// With a full stop, unless the text of an error has ended the sentence.
pub fn sentence(text: String) -> String {
    if text.ends_with(['.', '?']) { text } else { text + "." }
}

/// Three significant digits, or all digits before the point.
pub fn short(number: f64) -> String {
    match number {
        number if number < 9.995 => format!("{number:.2}"),
        number if number < 99.95 => format!("{number:.1}"),
        number => text::number(number.round() as u64),
    }
}

/// A time that is given in microseconds.
pub fn time(us: f64) -> String {
    match us {
        us if us < 999.5 => format!("{} µs", us.round()),
        us if us < 999_500.0 => format!("{} ms", short(us / 1000.0)),
        us => format!("{} s", short(us / 1_000_000.0)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_that_do_not_fit_go_to_another_table() {
        let rows = [["", "a", "b", "c"], ["put", "10", "20", "30"]]
            .map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(columns_within(&rows, 15), columns(&rows));
        assert_eq!(columns_within(&rows, 14), "      a   b\nput  10  20\n\n      c\nput  30\n");
        assert_eq!(columns_within(&rows, 0).lines().count(), 8, "no column is lost");
    }

    #[test]
    fn numbers_are_short() {
        assert_eq!(
            [0.0, 9.994, 9.996, 99.96, 12_345.6].map(short),
            ["0.00", "9.99", "10.0", "100", "12,346"]
        );
        assert_eq!([57.4, 999.9, 1500.0, 3e7].map(time), ["57 µs", "1.00 ms", "1.50 ms", "30.0 s"]);
    }
}
