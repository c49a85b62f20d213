//! The plot of a node's cost by the mesh's size.

use plotters::{coord::Shift, prelude::*};

use crate::report::Row;

/// The metric and the title of each panel.
const PANELS: [(&str, &str); 3] = [
    ("idle-bytes", "Idle traffic, bytes a second"),
    ("private", "Most private memory, MB"),
    ("message-bytes", "Bytes for one message"),
];

/// The subject, the name and the colour of each line.
const LINES: [(&str, &str, RGBColor); 2] =
    [("aether", "Aether", RGBColor(37, 99, 235)), ("serf", "Serf", RGBColor(120, 120, 120))];

/// Draws the rows of meshes as an SVG picture.
pub(crate) fn draw(rows: &[Row]) -> anyhow::Result<String> {
    let mut svg = String::new();
    let picture = SVGBackend::with_string(&mut svg, (960, 320)).into_drawing_area();
    picture.fill(&WHITE)?;
    for (area, (metric, title)) in picture.split_evenly((1, PANELS.len())).iter().zip(PANELS) {
        draw_panel(area, title, LINES.map(|(subject, ..)| points(rows, subject, metric)))?;
    }
    picture.present()?;
    drop(picture);
    Ok(svg)
}

/// Returns each number of nodes with its figure.
fn points(rows: &[Row], subject: &str, metric: &str) -> Vec<(f64, f64)> {
    let point = |row: &Row| {
        let nodes = row.metric.strip_prefix(metric)?.strip_prefix('/')?.parse().ok()?;
        Some((nodes, row.value?))
    };
    let mut points: Vec<(f64, f64)> =
        rows.iter().filter(|row| row.subject == subject).filter_map(point).collect();
    points.sort_by(|(one, _), (other, _)| one.total_cmp(other));
    points
}

fn draw_panel(
    area: &DrawingArea<SVGBackend<'_>, Shift>,
    title: &str,
    lines: [Vec<(f64, f64)>; 2],
) -> anyhow::Result<()> {
    let all = || lines.iter().flatten();
    let most_nodes = all().map(|(nodes, _)| *nodes).fold(1.0, f64::max);
    let highest = all().map(|(_, value)| *value).fold(1.0, f64::max);
    let mut chart = ChartBuilder::on(area)
        .caption(title, ("sans-serif", 19))
        .margin(14)
        .x_label_area_size(42)
        .y_label_area_size(44)
        .build_cartesian_2d(0.0..most_nodes * 1.05, 0.0..highest * 1.35)?;
    chart
        .configure_mesh()
        .light_line_style(TRANSPARENT)
        .max_light_lines(1)
        .x_labels(6)
        .y_labels(6)
        .x_label_formatter(&|nodes| format!("{nodes:.0}"))
        .y_label_formatter(&|value| format!("{value:.0}"))
        .label_style(("sans-serif", 16))
        .x_desc("nodes in the mesh")
        .draw()?;
    for (points, (_, name, colour)) in lines.into_iter().zip(LINES) {
        if !points.is_empty() {
            let style = colour.filled().stroke_width(2);
            chart
                .draw_series(LineSeries::new(points, style).point_size(3))?
                .label(name)
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style));
        }
    }
    let mut legend = chart.configure_series_labels();
    legend.position(SeriesLabelPosition::UpperRight).label_font(("sans-serif", 16)).draw()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_figure_of_a_panel_is_a_point_in_the_order_of_size() {
        let row = |metric, value| Row::new("mesh", "aether", metric, "", Some(value));
        let rows = [row("private/60", 28.0), row("private/5", 18.0), row("threads/5", 9.0)];
        assert_eq!(points(&rows, "aether", "private"), [(5.0, 18.0), (60.0, 28.0)]);
        let svg = draw(&rows).unwrap();
        assert_eq!(svg.matches("<circle").count(), 2);
        assert!(svg.contains("Aether") && !svg.contains("Serf"));
    }
}
