//! A bar chart with one column for each second, the newest at the right edge. Gaps stay empty.

use crate::widgets::canvas::Canvas;
use crate::widgets::theme::Tone;
use operations::cluster::samples::{Sample, Samples};
use ratatui::layout::Rect;

const EIGHTHS: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];

/// The columns of the axis.
pub const AXIS: u16 = 9;

/// How values become heights.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Scale {
    /// The value at the bottom. Above 0, each factor of ten is as high as the others.
    pub bottom: f64,
    pub top: f64,
}

impl Scale {
    /// From 0 at the bottom to 1 at the top.
    fn height(self, value: f64) -> f64 {
        let height = match self.bottom > 0.0 {
            true => (value.max(self.bottom) / self.bottom).ln() / (self.top / self.bottom).ln(),
            false => value / self.top,
        };
        height.clamp(0.0, 1.0)
    }

    /// In eighths of a row. A small value is still visible, and zero differs from a gap.
    fn eighths(self, value: f64, rows: u16) -> u16 {
        let eighths = (self.height(value) * f64::from(rows) * 8.0).round() as u16;
        if value > 0.0 { eighths.max(1) } else { 0 }
    }
}

/// A line across the chart.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub at: f64,
    pub name: &'static str,
    pub tone: Tone,
}

/// Draws the samples. The axis ends at `least_top` or higher, and `label` formats its value.
pub fn draw(
    canvas: &mut Canvas<'_>,
    area: Rect,
    samples: &Samples,
    least_top: f64,
    label: impl Fn(f64) -> String,
    tone: Tone,
) {
    if area.height == 0 || area.width <= AXIS {
        return;
    }
    let columns = usize::from(area.width - AXIS);
    let scale = Scale { bottom: 0.0, top: nice(samples.max(columns).max(least_top)) };
    // One number alone would be read as the present value.
    let label = |top| if area.height == 1 { format!("≤{}", label(top)) } else { label(top) };
    draw_scaled(canvas, area, samples, scale, &[], label, |_| tone);
}

/// Draws the samples on a given scale, with lines at limits. `tone` is that of a value.
pub fn draw_scaled(
    canvas: &mut Canvas<'_>,
    area: Rect,
    samples: &Samples,
    scale: Scale,
    limits: &[Limit],
    label: impl Fn(f64) -> String,
    tone: impl Fn(f64) -> Tone,
) {
    if area.height == 0 || area.width <= AXIS {
        return;
    }
    let mut mark = |y: u16, value: f64, tone: Tone| {
        let text = if value == 0.0 { "0".to_owned() } else { label(value) };
        canvas.put(area.x, y, AXIS - 1, &format!("{text:>8}"), tone);
    };
    let bottom = area.bottom() - 1;
    mark(area.y, scale.top, Tone::Dim);
    if area.height > 1 {
        mark(bottom, scale.bottom, Tone::Dim);
    }
    let row_of = |value: f64| {
        let row = (scale.height(value) * f64::from(area.height)) as u16;
        bottom - row.min(area.height - 1)
    };
    for limit in limits {
        mark(row_of(limit.at), limit.at, limit.tone);
    }
    for limit in limits {
        let width = area.width - AXIS;
        let rest = usize::from(width).saturating_sub(limit.name.len() + 3);
        let line = format!("╌ {} {}", limit.name, "╌".repeat(rest));
        canvas.put(area.x + AXIS, row_of(limit.at), width, &line, limit.tone);
    }
    let columns = usize::from(area.width - AXIS);
    let samples: Vec<Sample> = samples.newest(columns).collect();
    let first = area.x + AXIS + (columns - samples.len()) as u16;
    for (index, sample) in samples.iter().enumerate() {
        let x = first + index as u16;
        match sample {
            Sample::Gap => {}
            Sample::Failed => {
                canvas.put(x, bottom, 1, "×", Tone::Bad);
            }
            Sample::Value(value) => {
                let eighths = scale.eighths(*value, area.height);
                if eighths == 0 {
                    canvas.put(x, bottom, 1, "·", Tone::Dim);
                }
                for row in 0..area.height {
                    let fill = eighths.saturating_sub(row * 8).min(8);
                    if fill > 0 {
                        canvas.put(x, bottom - row, 1, EIGHTHS[usize::from(fill)], tone(*value));
                    }
                }
            }
        }
    }
}

/// The newest samples in one row of text.
pub fn spark(samples: &Samples, columns: usize, scale: Scale) -> String {
    let symbol = |sample: Sample| match sample {
        Sample::Gap => " ",
        Sample::Failed => "×",
        Sample::Value(value) => match scale.eighths(value, 1) {
            0 => "·",
            eighths => EIGHTHS[usize::from(eighths)],
        },
    };
    samples.newest(columns).map(symbol).collect()
}

/// The next of 1, 2, 5, 10, 20 … that is not below the value, so that the axis changes rarely.
pub fn nice(value: f64) -> f64 {
    let mut step = 10f64.powf(value.max(1e-9).log10().floor());
    for factor in [1.0, 2.0, 2.5, 2.0] {
        if step >= value {
            return step;
        }
        step *= factor;
    }
    step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn factors_of_ten_are_equally_high_on_a_logarithmic_scale() {
        let scale = Scale { bottom: 0.001, top: 1.0 };
        let heights = [0.0, 0.001, 0.01, 0.1, 1.0, 9.0].map(|value| scale.height(value) * 3.0);
        for (height, expected) in heights.into_iter().zip([0.0, 0.0, 1.0, 2.0, 3.0, 3.0]) {
            assert!((height - expected).abs() < 1e-9, "{heights:?}");
        }
        let mut samples = Samples::default();
        for sample in [Sample::Failed, Sample::Gap, Sample::Value(0.0), Sample::Value(0.001)] {
            samples.push(sample);
        }
        samples.push(Sample::Value(1.0));
        assert_eq!(spark(&samples, 5, scale), "× ·▁█");
    }

    #[test]
    fn the_axis_ends_on_round_numbers() {
        for (value, top) in
            [(0.9, 1.0), (1.0, 1.0), (1.1, 2.0), (3.0, 5.0), (7.0, 10.0), (340.0, 500.0)]
        {
            assert!((nice(value) - top).abs() < 1e-9, "{value} → {}", nice(value));
        }
    }
}
