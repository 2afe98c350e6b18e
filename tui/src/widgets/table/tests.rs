//! Tests of filtering, sorting, marks and the cursor.

use super::*;
use crate::keymap::action::Action;
use proptest::prelude::*;

#[derive(Clone, Debug)]
struct Lease {
    id: i64,
    size: Option<i64>,
    owner: &'static str,
    expires: u64,
}

impl Row for Lease {
    type Id = i64;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::text("LEASE", |it| format!("l{}", it.id).into()),
        Column::<Self>::size("IN USE", |it| it.size).priority(1),
        Column::<Self>::text("OWNER", |it| it.owner.into()).priority(2),
        Column::<Self>::until("TTL", |it| Some(at(it.expires))),
    ];

    fn id(&self) -> i64 {
        self.id
    }
}

const AREA: Rect = Rect { x: 0, y: 0, width: 60, height: 8 };

fn at(seconds: u64) -> Now {
    Now::default().plus_ms(seconds * 1_000)
}

fn lease(id: i64) -> Lease {
    let owner = ["alice", "Bob", ""][id as usize % 3];
    Lease { id, size: (id % 4 != 0).then_some(id * 1_024), owner, expires: 10 * id as u64 }
}

fn table(ids: impl IntoIterator<Item = i64>) -> Table<Lease> {
    let mut table = Table::default();
    table.set(ids.into_iter().map(lease).collect(), at(0));
    table
}

fn shown(table: &Table<Lease>) -> Vec<i64> {
    table.shown.iter().map(|at| table.rows[*at].id).collect()
}

fn filtered(filter: &str) -> Vec<i64> {
    let mut table = table(1..=12);
    table.set_filter(filter, at(0)).expect(filter);
    shown(&table)
}

#[test]
fn terms_select_rows() {
    for (filter, ids) in [
        ("", (1..=12).collect()),
        ("alice", vec![3, 6, 9, 12]),
        ("ALICE", vec![]),
        ("bo", vec![1, 4, 7, 10]),
        ("!bo !alice", vec![2, 5, 8, 11]),
        ("~^l1[02]$", vec![10, 12]),
        ("!~l1", vec![2, 3, 4, 5, 6, 7, 8, 9]),
        ("in-use>=10k", vec![10, 11]),
        ("in-use=none", vec![4, 8, 12]),
        ("in-use!=none ttl<=50s", vec![1, 2, 3, 5]),
        ("ttl>1.5m", vec![10, 11, 12]),
        ("owner=bob", vec![1, 4, 7, 10]),
        ("owner=bo", vec![]),
        ("owner~b$ !lease=l1", vec![4, 7, 10]),
        ("\"l1\" !", vec![1, 10, 11, 12]),
    ] {
        assert_eq!(filtered(filter), ids, "{filter}");
    }
}

#[test]
fn mistakes_are_explained_and_leave_the_rows_as_they_are() {
    let mut table = table(1..=12);
    table.set_filter("alice", at(0)).expect("a filter");
    for (filter, problem) in [
        (
            "size>1",
            "no column size (known: lease, in-use, owner, ttl). \"size>1\" in quotes is text",
        ),
        ("in-use>", "in-use: write a size such as 500, 10k, 2M or 1G"),
        ("in-use>10q", "in-use: write a size such as 500, 10k, 2M or 1G"),
        ("ttl<5x", "ttl: write a time such as 30s, 5m, 2h or 1d"),
        ("owner>a", "owner is text: compare it with =, != or ~"),
        ("ttl~1", "ttl is not text: compare it with =, !=, < or >"),
        ("~[", "~[: unclosed character class"),
    ] {
        assert_eq!(table.set_filter(filter, at(0)).expect_err(filter), problem);
        assert_eq!(shown(&table), [3, 6, 9, 12], "{filter}");
    }
}

#[test]
fn a_filter_on_time_is_applied_again_when_time_passes() {
    let mut table = table(1..=5);
    table.set_filter("ttl>0s", at(0)).expect("a filter");
    table.tick(at(30));
    assert_eq!(shown(&table), [4, 5]);
}

#[test]
fn rows_are_sorted_by_value_and_those_without_one_come_last() {
    let mut table = table([10, 9, 4, 2, 1]);
    let press = |table: &mut Table<Lease>, action| table.act(action, AREA, at(0));
    press(&mut table, Action::Sort);
    assert_eq!(shown(&table), [1, 2, 4, 9, 10], "l9 before l10");
    press(&mut table, Action::Sort);
    assert_eq!(shown(&table), [1, 2, 9, 10, 4]);
    press(&mut table, Action::SortReverse);
    assert_eq!(shown(&table), [10, 9, 2, 1, 4]);
    assert_eq!(table.current().map(Row::id), Some(10), "the cursor stays on its row");
    for _ in 0..3 {
        press(&mut table, Action::Sort);
    }
    assert_eq!(shown(&table), [10, 9, 4, 2, 1], "as given");
    for ids in [[1, 2, 4, 9, 10], [10, 9, 4, 2, 1]] {
        assert!(!table.click(Hit::Column(3), at(0)));
        assert_eq!(shown(&table), ids);
    }
}

#[test]
fn marks_are_set_one_by_one_by_range_and_for_all_that_is_shown() {
    let mut table = table(1..=9);
    let press = |table: &mut Table<Lease>, keys: &[Action]| {
        keys.iter().for_each(|action| assert!(table.act(*action, AREA, at(0))));
        table.marked().map(Row::id).collect::<Vec<i64>>()
    };
    assert_eq!(table.chosen().len(), 1, "the row under the cursor");
    assert_eq!(press(&mut table, &[Action::Mark, Action::Down, Action::Mark]), [1, 3]);
    assert_eq!(
        press(&mut table, &[Action::Last, Action::Up, Action::MarkRange]),
        [1, 3, 4, 5, 6, 7, 8]
    );
    table.set_filter("alice", at(0)).expect("a filter");
    assert_eq!(press(&mut table, &[Action::MarkAll]), [1, 3, 4, 5, 6, 7, 8, 9]);
    assert_eq!(press(&mut table, &[Action::MarkAll]), [1, 4, 5, 7, 8], "none of those shown");
    assert_eq!(press(&mut table, &[Action::Back]), [1, 4, 5, 7, 8], "esc ends the filter first");
    assert!(press(&mut table, &[Action::Back]).is_empty());
    assert!(!table.act(Action::Back, AREA, at(0)), "nothing is left to clear");
}

proptest! {
    /// Whatever changes, cursor and marks are on the same items as before, if these still exist.
    #[test]
    fn cursor_and_marks_follow_their_items(
        before in prop::collection::btree_set(0..40i64, 1..30),
        after in prop::collection::btree_set(0..40i64, 0..30),
        keys in prop::collection::vec(0..6usize, 0..30),
    ) {
        let actions =
            [Action::Up, Action::Down, Action::PageDown, Action::Mark, Action::Sort, Action::SortReverse];
        let mut table = table(before);
        for key in keys {
            table.act(actions[key], AREA, at(0));
        }
        let current = table.current().map(Row::id).expect("a row");
        let marked: Vec<i64> = table.marked().map(Row::id).collect();
        table.set(after.iter().copied().map(lease).collect(), at(0));
        if after.contains(&current) {
            prop_assert_eq!(table.current().map(Row::id), Some(current));
        }
        prop_assert_eq!(table.current().is_some(), !after.is_empty());
        let kept: Vec<i64> = marked.into_iter().filter(|id| after.contains(id)).collect();
        prop_assert_eq!(table.marked().map(Row::id).collect::<Vec<i64>>(), kept);
    }

    #[test]
    fn any_text_can_be_typed_as_a_filter(filter in "[a-z\"!~<>=0-9.\\-\\[( é]{0,20}") {
        let _ = table(1..=3).set_filter(&filter, at(0));
    }
}

#[test]
fn rows_above_a_selected_one_stay_visible_if_all_fit() {
    let mut table = table(1..=3);
    table.select(&3, at(0));
    assert_eq!(table.visible(AREA).count(), 3);
}
