//! The tables of `top` on a terminal, drawn again after each interval and key.

use std::time::Duration;

use pintle_print::Printable as _;
use pintle_print::top::{FIXED_LINES, Order, Top};
use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{SignalKind, signal};

use super::Members;
use crate::commands::signals::Signals;
use crate::streams::HiddenInput;
use crate::{Context, Error};

const KEYS: &str = "Sort by: a = all, r = requests, b = bytes, w = watches, t = time. Quit: q";
/// Columns and lines of a terminal that does not report them.
const DEFAULT_SIZE: (usize, usize) = (80, 24);

/// Control sequences. Without wrapping, wide characters cannot move the lines below them.
const CLEAR_SCREEN: &str = "\x1b[2J";
const HOME_WITHOUT_WRAPPING: &str = "\x1b[H\x1b[?7l";
const CLEAR_LINE: &str = "\x1b[2K";
const CLEAR_BELOW_AND_WRAP: &str = "\x1b[J\x1b[?7h";

/// Shows `first`, and then each new measurement, until the user ends it. The last tables stay on
/// the screen.
pub(super) async fn run(
    context: &mut Context,
    members: &Members,
    first: Top<'_>,
) -> Result<(), Error> {
    let (mut signals, mut resized) = (Signals::new()?, signal(SignalKind::window_change())?);
    let _single_keys = HiddenInput::single_keys();
    let hex = context.style().await?.hex;
    let (mut load, mut order, mut has_input) = (first.load.clone(), first.order, true);
    // Endpoints that fail at once are not asked more often than others.
    let interval = Duration::from_millis(members.request.interval_ms);
    let measure = async || tokio::join!(members.measure(), tokio::time::sleep(interval)).0;
    let mut next = Box::pin(measure());
    context.write(CLEAR_SCREEN.as_bytes())?;
    loop {
        let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok();
        let size = size.filter(|size| size.ws_col > 0 && size.ws_row > 0);
        let size = size.map_or(DEFAULT_SIZE, |size| (size.ws_col.into(), size.ws_row.into()));
        let top = Top { load: &load, order, rows: first.rows };
        context.write(screen(top, hex, size).as_bytes())?;
        context.flush()?;
        tokio::select! {
            measured = &mut next => (load, next) = (measured, Box::pin(measure())),
            key = context.streams().input.read_u8(), if has_input => match key {
                Ok(b'q') => return Ok(()),
                Ok(key) => {
                    let has_key = |order: &Order| order.name().starts_with(char::from(key));
                    order = Order::ALL.into_iter().find(has_key).unwrap_or(order);
                }
                Err(_) => has_input = false,
            },
            _ = resized.recv() => {}
            _ = signals.next() => return Ok(()),
        }
    }
}

/// Returns the output that replaces the content of the screen. Its last line stays empty, so that
/// the terminal does not scroll.
fn screen(top: Top<'_>, hex: bool, (width, height): (usize, usize)) -> String {
    let notes: Vec<_> = [KEYS.to_owned()].into_iter().chain(top.load.failure_lines()).collect();
    let lines = height.saturating_sub(1);
    let rows = (lines.saturating_sub(notes.len() + FIXED_LINES) / 2).clamp(1, top.rows);
    let tables = Top { rows, ..top }.simple(hex);
    let all_lines = notes.iter().map(String::as_str).chain(tables.lines()).take(lines);
    let text: String = all_lines
        .flat_map(|line| {
            let mut starts = line.char_indices().skip(width - 1).map(|(at, _)| at);
            match (starts.next(), starts.next()) {
                (Some(last), Some(_)) => [CLEAR_LINE, &line[..last], "…\n"],
                _ => [CLEAR_LINE, line, "\n"],
            }
        })
        .collect();
    format!("{HOME_WITHOUT_WRAPPING}{text}{CLEAR_BELOW_AND_WRAP}")
}

#[cfg(test)]
mod tests {
    use pintle_print::top::ClusterLoad;
    use pintle_proto::pintlepb::{Load, LoadRow, LoadTable, TopResponse};

    use super::*;

    #[test]
    fn the_tables_fit_the_terminal() {
        let load = Some(Load { requests: 1, ..Load::default() });
        let rows = (0..100).map(|number| LoadRow { name: number.to_string().into(), load });
        let table = Some(LoadTable { rows: rows.collect(), others: None });
        let mut load = ClusterLoad::default();
        load.add(TopResponse { clients: table.clone(), prefixes: table, ..TopResponse::default() });
        load.add_failure("10.0.0.1:2379", "no route");
        let text = screen(Top { load: &load, order: Order::All, rows: 1 }, false, (58, 24));
        assert!(text.contains("  CLIE…\n") && text.contains(" s  0\n"), "{text}");
        for height in 1..60 {
            let text =
                screen(Top { load: &load, order: Order::All, rows: 50 }, false, (63, height));
            assert!((height.max(2) - 2..height).contains(&text.matches('\n').count()), "{height}");
            let is_whole = text.contains("no route") && text.matches("(others)").count() == 2;
            assert_eq!(is_whole, height >= 12, "{height}");
        }
    }
}
