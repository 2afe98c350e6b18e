//! Aligned columns, and numbers for people.

/// The first column is text, the others are numbers.
pub fn columns(rows: &[Vec<String>]) -> String {
    text::table_with(rows, |column| column > 0)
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
    fn numbers_are_short() {
        assert_eq!(
            [0.0, 9.994, 9.996, 99.96, 12_345.6].map(short),
            ["0.00", "9.99", "10.0", "100", "12,346"]
        );
        assert_eq!([57.4, 999.9, 1500.0, 3e7].map(time), ["57 µs", "1.00 ms", "1.50 ms", "30.0 s"]);
    }
}
