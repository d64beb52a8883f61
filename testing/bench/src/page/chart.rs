//! Draws the chart for the README from the figures of the page.

use std::fmt::Write as _;

use anyhow::Context;

use super::document::Table;
use super::output::with_commas;

/// Two bars, for the first row of the page with this label and column.
struct Panel {
    title: &'static str,
    subtitle: &'static str,
    label: &'static str,
    column: &'static str,
    /// Returns the text beside a bar.
    text: fn(f64) -> String,
}

const DAY: &str = "3 members, 300 updates a second";
const PANELS: [Panel; 3] = [
    Panel {
        title: "CPU",
        subtitle: DAY,
        label: "300 a second",
        column: "CPU ms",
        text: |ms_per_second| format!("{:.2} cores", ms_per_second / 1000.0),
    },
    Panel {
        title: "Memory",
        subtitle: DAY,
        label: "300 a second",
        column: "RSS MB",
        text: |megabytes| with_commas(megabytes.round() as u64) + " MB",
    },
    Panel {
        title: "Longest wait of a request",
        subtitle: "when the leader's machine vanishes",
        label: "unplugged",
        column: "p50 ms",
        text: |ms| with_commas(ms.round() as u64) + " ms",
    },
];
const PANEL_WIDTH: usize = 264;
/// The length of the longer bar of a panel.
const BAR_WIDTH: f64 = 120.0;

/// The chart has its own background, because a site's theme can differ from the browser's.
const START: &str = r##"<svg xmlns="http://www.w3.org/2000/svg" width="808" height="146"
     viewBox="0 0 808 146" role="img" font-family="sans-serif" font-size="13" fill="#1f2328">
  <title>CPU time, memory and failover time of pintle and etcd</title>
  <!-- Written by `bench page`. -->
  <style>
    .card { fill: #fff; stroke: #d1d9e0 } .note { fill: #59636e; font-size: 12px }
    .pintle { fill: #0969da } .etcd { fill: #8c959f }
    @media (prefers-color-scheme: dark) {
      .card { fill: #0d1117; stroke: #3d444d } .pintle { fill: #4493f8 }
      text { fill: #f0f6fc } .note { fill: #9198a1 }
    }
  </style>
  <rect class="card" x="0.5" y="0.5" width="807" height="145" rx="6"/>
  <text class="note" x="16" y="132">Shorter is better.</text>
"##;

/// Returns the SVG, or an error if the tables lack one of its figures.
pub(super) fn render(tables: &[Table]) -> anyhow::Result<String> {
    let mut svg = START.to_owned();
    for (at, Panel { title, subtitle, label, column, text }) in PANELS.into_iter().enumerate() {
        let pair = tables.iter().find_map(|table| table.pair(label, column));
        let pair = pair.with_context(|| {
            format!("the chart needs a row \"{label}\" with the columns \"{column}\" and \"etcd\"")
        })?;
        writeln!(svg, r#"  <g transform="translate({})">"#, 16 + at * PANEL_WIDTH)?;
        writeln!(svg, r#"    <text y="28" font-size="15" font-weight="bold">{title}</text>"#)?;
        writeln!(svg, r#"    <text class="note" y="46">{subtitle}</text>"#)?;
        for (server, value, top) in [("pintle", pair[0], 60), ("etcd", pair[1], 86)] {
            let width = (BAR_WIDTH * value / pair[0].max(pair[1])).max(1.0);
            let (baseline, text) = (top + 14, text(value));
            writeln!(
                svg,
                r#"    <text y="{baseline}">{server}</text>
    <rect class="{server}" x="44" y="{top}" width="{width:.0}" height="19"/>
    <text x="{:.0}" y="{baseline}">{text}</text>"#,
                50.0 + width
            )?;
        }
        svg += "  </g>\n";
    }
    Ok(svg + "</svg>\n")
}
