//! Scalars, and their meaning in the YAML 1.1 of etcd's parser.

use base64::Engine as _;
use yaml_rust2::parser::Tag;
use yaml_rust2::scanner::TScalarStyle;

use super::Value;

/// A scalar as it was written; the key that it belongs to decides its type.
#[derive(Debug, PartialEq, Eq)]
pub struct Scalar {
    text: String,
    /// False if quotes or a tag make it text.
    may_be_number: bool,
}

/// The value of a scalar; `None` if it is `!!binary` and not the base64 of a text.
pub fn value(text: String, style: TScalarStyle, tag: Option<Tag>) -> Option<Value> {
    let is_plain = style == TScalarStyle::Plain;
    let (text, may_be_number) = match tag.as_ref().map(|tag| tag.suffix.as_str()) {
        Some("null") => return Some(Value::Null),
        None if is_plain && matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL") => {
            return Some(Value::Null);
        }
        None => (text, is_plain),
        Some("int" | "float" | "bool") => (text, true),
        Some("binary") => {
            let encoded: String = text.split_whitespace().collect();
            let bytes = base64::engine::general_purpose::STANDARD.decode(encoded).ok()?;
            (String::from_utf8(bytes).ok()?, false)
        }
        Some(_) => (text, false),
    };
    Some(Value::Scalar(Scalar { text, may_be_number }))
}

impl Scalar {
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The text for a setting that is no number. Numbers and booleans, which etcd refuses there,
    /// get their usual spelling.
    pub fn normal_text(&self) -> String {
        match self.may_be_number.then(|| yaml_rust2::Yaml::from_str(&self.text)) {
            Some(yaml_rust2::Yaml::Integer(number)) => number.to_string(),
            Some(yaml_rust2::Yaml::Boolean(value)) => value.to_string(),
            _ => self.text.clone(),
        }
    }

    /// The whole number that it stands for: `1_000`, `0x3e8`, `01750`, `1e3`, `1000.0`.
    pub fn integer(&self) -> Option<i128> {
        if !self.may_be_number || self.text.starts_with('_') {
            return None;
        }
        let text = self.text.replace('_', "").to_ascii_lowercase();
        let digits = text.strip_prefix(['-', '+']).unwrap_or(&text);
        let prefixed = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8), ("", 10)];
        let whole = prefixed.into_iter().find_map(|(prefix, radix)| {
            let digits = digits.strip_prefix(prefix).filter(|rest| !rest.starts_with('+'))?;
            u64::from_str_radix(digits, radix).ok().map(i128::from)
        });
        if let Some(whole) = whole {
            return Some(if text.starts_with('-') { -whole } else { whole });
        }
        let real: f64 = text.parse().ok()?;
        (real.fract() == 0.0 && real.abs() <= u64::MAX as f64).then_some(real as i128)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn integer(text: &str) -> Option<i128> {
        Scalar { text: text.to_owned(), may_be_number: true }.integer()
    }

    /// The values are those that etcd 3.7 logs.
    #[test]
    fn numbers_are_read_like_etcds() {
        for text in "1000 +1000 1_000 0x3E8 0X3e8 0o1750 01750 0b1111101000 1e3 1.0e+03 .1e4 1000."
            .split(' ')
        {
            assert_eq!(integer(text), Some(1000), "{text}");
        }
        assert_eq!([integer("089"), integer("-0x10"), integer("0")], [89, -16, 0].map(Some));
        for text in ["1.5", "1:30", "inf", "nan", ".inf", "1e99", "_1", "0x", "--1", "++1", "5s"] {
            assert_eq!(integer(text), None, "{text}");
        }
    }
}
