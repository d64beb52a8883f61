//! Tables with borders.

use comfy_table::{
    CellAlignment, ColumnConstraint, ContentLineStyle, LineStyle, Row, Table, TableStyle, Width,
};

/// The borders of etcdctl's tables.
const STYLE: TableStyle = TableStyle::new()
    .top_border(LineStyle::new('┌', '─', '┬', '┐'))
    .header_lines(ContentLineStyle::new('│', '│', '│'))
    .header_separator(LineStyle::new('├', '─', '┼', '┤'))
    .content_lines(ContentLineStyle::new('│', '│', '│'))
    .bottom_border(LineStyle::new('└', '─', '┴', '┘'));

/// The width and height to which [`render_texts`] limits texts.
const MAX_TEXT_WIDTH: u16 = 60;
const MAX_TEXT_LINES: usize = 10;
const PART_ROWS: usize = 256;
/// The names, with a border above and below.
const HEADER_LINES: usize = 3;

/// Returns a table. The header is centred and in capitals; the cells are aligned to the right. A
/// cell with line breaks takes several lines.
///
/// ```
/// let rows = [vec!["1e53".to_owned(), "n1".to_owned()]];
/// let expected = "\
/// ┌──────┬────────────┐
/// │  ID  │ PEER ADDRS │
/// ├──────┼────────────┤
/// │ 1e53 │         n1 │
/// └──────┴────────────┘
/// ";
/// assert_eq!(pintle_print::table::render(&["ID", "Peer Addrs"], &rows), expected);
/// ```
pub fn render(header: &[&str], rows: &[Vec<String>]) -> String {
    let trimmed = |cell: &String| -> String {
        let lines: Vec<_> = cell.lines().map(|line| expand_tabs(line).trim().to_owned()).collect();
        lines.join("\n")
    };
    draw(header, rows, |row| row.iter().map(trimmed).collect(), 0)
}

/// Returns a table whose first `texts` columns have texts of any length. They are aligned to the
/// left, and long ones are wrapped and cut.
pub(crate) fn render_texts<T>(
    header: &[&str],
    items: &[T],
    row: impl Fn(&T) -> Vec<String>,
    texts: usize,
) -> String {
    draw(header, items, |item| row(item).iter().map(|cell| expand_tabs(cell)).collect(), texts)
}

fn expand_tabs(text: &str) -> String {
    text.replace('\t', "    ")
}

/// Draws a table in parts, because the library needs twenty times the memory of its cells.
fn draw<T>(
    header: &[&str],
    items: &[T],
    cells: impl Fn(&T) -> Vec<String>,
    texts: usize,
) -> String {
    let table_of = |items: &[T]| {
        let mut table = Table::new();
        table.load_style(STYLE).set_header(header);
        for item in items {
            let mut row = Row::from(cells(item));
            if texts > 0 {
                row.max_height(MAX_TEXT_LINES);
            }
            table.add_row(row);
        }
        table
    };
    let mut widths = table_of(&[]).column_max_content_widths();
    for part in items.chunks(PART_ROWS) {
        let needed = table_of(part).column_max_content_widths();
        widths.iter_mut().zip(needed).for_each(|(width, needed)| *width = needed.max(*width));
    }
    let parts = Vec::from_iter(items.chunks(PART_ROWS).chain(items.is_empty().then_some(items)));
    let mut out = String::new();
    for (at, part) in parts.iter().enumerate() {
        let mut lines = Vec::from_iter(lay_out(table_of(part), header, &widths, texts).lines());
        lines.truncate(lines.len() - usize::from(at + 1 < parts.len()));
        let lines = lines.iter().skip(if at == 0 { 0 } else { HEADER_LINES });
        out.extend(lines.flat_map(|line| [line, "\n"]));
    }
    out
}

/// Sets the alignment of the columns, and their widths by way of the header.
fn lay_out(mut table: Table, header: &[&str], widths: &[u16], texts: usize) -> Table {
    // etcdctl's centred names are further to the left than those of the library, if they cannot be
    // exactly in the middle.
    let mut names = Vec::new();
    for (index, (name, width)) in header.iter().zip(widths.iter().copied()).enumerate() {
        let is_text = index < texts;
        let width = usize::from(if is_text { width.min(MAX_TEXT_WIDTH) } else { width });
        names.push(format!("{:^width$}", name.to_uppercase()));
        if let Some(column) = table.column_mut(index) {
            column.set_cell_alignment(match is_text {
                true => CellAlignment::Left,
                false => CellAlignment::Right,
            });
            if is_text {
                // The limit includes the spaces beside the text.
                let limit = Width::Fixed(MAX_TEXT_WIDTH + 2);
                column.set_constraint(ColumnConstraint::UpperBoundary(limit));
            }
        }
    }
    table.set_header(names);
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_long_table_have_one_frame_and_the_same_widths() {
        let rows = Vec::from_iter((0..=1000).map(|number| vec![number.to_string()]));
        let lines = String::from_iter(rows.iter().map(|row| format!("│ {:>4} │\n", row[0])));
        let expected = format!("┌──────┐\n│  N   │\n├──────┤\n{lines}└──────┘\n");
        assert_eq!(render(&["N"], &rows), expected);
    }

    fn row(cells: &[&str]) -> Vec<String> {
        cells.iter().map(|cell| (*cell).to_owned()).collect()
    }

    #[test]
    fn equals_the_member_list_of_etcdctl() {
        let header = ["ID", "Status", "Name", "Peer Addrs", "Client Addrs", "Is Learner"];
        let rows = [row(&[
            "ec1314ea52838568",
            "started",
            "n1",
            "http://127.0.0.1:41380",
            "http://127.0.0.1:41379",
            "false",
        ])];
        // One line of the table is longer than a line of this file may be.
        let expected = [
            "┌──────────────────┬─────────┬──────┬────────────────────────┬",
            "────────────────────────┬────────────┐\n",
            "│        ID        │ STATUS  │ NAME │       PEER ADDRS       │",
            "      CLIENT ADDRS      │ IS LEARNER │\n",
            "├──────────────────┼─────────┼──────┼────────────────────────┼",
            "────────────────────────┼────────────┤\n",
            "│ ec1314ea52838568 │ started │   n1 │ http://127.0.0.1:41380 │",
            " http://127.0.0.1:41379 │      false │\n",
            "└──────────────────┴─────────┴──────┴────────────────────────┴",
            "────────────────────────┴────────────┘\n",
        ];
        assert_eq!(render(&header, &rows), expected.concat());
    }

    #[test]
    fn line_breaks_tabs_and_wide_characters_keep_the_borders() {
        // Member names in the output of `etcdctl member list -w table`.
        let names = ["a\nbb", "世界", "a\tb", " x  y ", "e\u{301}x"];
        let expected = "\
┌────────┐
│  NAME  │
├────────┤
│      a │
│     bb │
│   世界 │
│ a    b │
│   x  y │
│     e\u{301}x │
└────────┘
";
        assert_eq!(render(&["Name"], &names.map(|name| row(&[name]))), expected);
    }

    #[test]
    fn empty_and_missing_cells_are_filled() {
        let expected = "\
┌───┬───────┐
│ A │ ERROR │
├───┼───────┤
│ 1 │       │
│ 2 │       │
└───┴───────┘
";
        assert_eq!(render(&["a", "Error"], &[row(&["1", ""]), row(&["2"])]), expected);
    }
    #[test]
    fn texts_are_wrapped_and_cut() {
        let text = |text: &str| row(&[text, "1"]);
        let rows = [text("a:\n\tb"), text(&"ab ".repeat(21)), text(&"\u{4e16}".repeat(2000))];
        let table = render_texts(&["Value", "Version"], &rows, Vec::clone, 1);
        let lines: Vec<_> = table.lines().collect();
        assert_eq!(lines.len(), 4 + 2 + 2 + MAX_TEXT_LINES);
        assert_eq!(lines[3], format!("│ {:60} │       1 │", "a:"));
        assert_eq!(lines[4], format!("│ {:60} │         │", "    b"));
        assert_eq!(lines[5], format!("│ {:60} │       1 │", "ab ".repeat(20).trim_end()));
        assert_eq!(lines[7], format!("│ {} │       1 │", "\u{4e16}".repeat(30)));
        assert_eq!(lines[16], format!("│ {}…  │         │", "\u{4e16}".repeat(29)));
    }
}
