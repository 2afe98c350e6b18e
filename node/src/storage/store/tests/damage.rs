//! Damaged databases, and startups and operations that were interrupted.

use super::*;

#[test]
fn a_bad_checksum_is_an_error_and_the_next_open_starts_empty() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, 20), put(3, 0, 20)])).unwrap();
    store.drain().unwrap();
    let engine = store.handle.shared.engine();
    let key = cell::record_key(Revision::new(3, 0));
    let sealed_for_another_key = cell::seal(b"x", cell::Kind::Block, &[b"data"]);
    engine.write(vec![(key.to_vec(), Some(sealed_for_another_key))].into(), None).unwrap();
    drop(engine);
    assert!(store.put_at(Revision::new(3, 0)).is_err());
    assert!(store.scan(Revision::default(), 9, &mut |_| ControlFlow::Continue(())).is_err());
    drop(store);

    let (store, loaded) = Store::open(&dir, quick()).unwrap();
    assert_eq!(loaded, None);
    assert_eq!(all(&store), []);
    assert!(home.path().join("state.bad-1").is_dir());
}

#[test]
fn a_missing_record_is_detected_while_loading() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    for main in 2..9 {
        store.enqueue(batch(main as u64, vec![put(main, 0, LARGE)])).unwrap();
        store.drain().unwrap();
    }
    let engine = store.handle.shared.engine();
    engine
        .write(vec![(cell::record_key(Revision::new(5, 0)).to_vec(), None)].into(), None)
        .unwrap();
    drop((engine, store));

    let (store, loaded) = Store::open(&dir, quick()).unwrap();
    assert!(loaded.is_some());
    assert!(matches!(load(&store), Err(StoreError::Damaged(_))));
    assert_eq!(all(&store), []);
    store.enqueue(batch(1, vec![put(2, 0, 20)])).unwrap();
    drop(store);
    assert_eq!(load(&Store::open(&dir, quick()).unwrap().0).unwrap(), [put(2, 0, 20)]);
}

/// With a flipped bit anywhere, or a missing end, the store holds exactly an earlier state or none.
#[test]
fn damage_anywhere_in_the_file_is_never_served() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    for main in 2..160 {
        let records = (0..5).map(|sub| put(main, sub, 500 * (main as usize % 8) + 20));
        store.enqueue(batch(main as u64, records.collect())).unwrap();
    }
    let database = store.handle.shared.engine().dir().join("db");
    drop(store);
    let original = fs::read(&database).unwrap();
    let others = files(&dir).into_iter().map(|path| (path.clone(), fs::read(path).unwrap()));
    let others: Vec<_> = others.collect();
    let mut rng = StdRng::seed_from_u64(7);
    let mut outcomes = [0; 2];
    // Where sled puts records depends on the timing of its threads, and so does the share of damages
    // that hit something: the rounds go on until both outcomes were seen.
    for round in 0.. {
        if round >= 60 && outcomes.iter().all(|count| *count > 0) {
            break;
        }
        assert!(round < 600, "one-sided: {outcomes:?}");
        let _ = fs::remove_dir_all(&dir);
        for (path, bytes) in &others {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        let mut bytes = original.clone();
        let at = rng.random_range(0..bytes.len());
        match round % 4 {
            0 => bytes.truncate(at),
            _ => bytes[at] ^= 1 << rng.random_range(0..8),
        }
        fs::write(&database, bytes).unwrap();
        let (store, loaded) = Store::open(&dir, quick()).unwrap();
        match loaded.map(|loaded| (loaded, load(&store))) {
            Some((loaded, Ok(records))) => {
                outcomes[0] += 1;
                assert_eq!(records.len() as u64, (loaded.mark.index - 1) * 5, "round {round}");
                for record in records {
                    let Revision { main, sub } = record.revision;
                    assert_eq!(record, put(main, sub, 500 * (main as usize % 8) + 20));
                }
            }
            Some((_, Err(StoreError::Damaged(_)))) | None => {
                outcomes[1] += 1;
                assert_eq!(all(&store), []);
            }
            Some((_, Err(error))) => panic!("round {round}: {error}"),
        }
    }
}

#[test]
fn a_snapshot_finds_damage_in_each_step_of_a_file() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    let step = crate::storage::disk::step_bytes();
    let sizes = [step / 3, step / 3, step / 2, 2 * step, 10_000];
    let records = (2..).zip(sizes).map(|(main, size)| put(main, 0, size));
    store.enqueue(batch(1, records.collect())).unwrap();
    let sealed = store.seal().unwrap().wait().unwrap();
    let cells = sealed.engine.read_cells(Revision::default()..=sealed.last).unwrap();
    let ([cell], [path]) = (&cells[..], &record_files(home.path())[..]) else { panic!("one run") };
    let (whole, mut buffer) = (fs::read(path).unwrap(), Vec::new());
    let mut steps_with = |bytes: &[u8]| {
        fs::write(path, bytes).unwrap();
        let mut steps = 0;
        cell.verify_in_steps(&sealed.engine.files, &mut buffer, || steps += 1).map(|()| steps)
    };
    assert_eq!(steps_with(&whole).unwrap(), 4);
    for at in (0..whole.len()).step_by(step / 4).chain([whole.len() - 1]) {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        assert!(matches!(steps_with(&flipped), Err(StoreError::Damaged(_))), "flipped at {at}");
        assert!(matches!(steps_with(&whole[..at]), Err(StoreError::Damaged(_))), "cut at {at}");
    }
}

#[test]
fn a_snapshot_and_a_read_both_find_a_cut_in_the_gap_at_the_end_of_a_file() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, (2..=11).map(|main| put(main, 0, 100_000)).collect())).unwrap();
    store.drain().unwrap();
    let [path] = &record_files(home.path())[..] else { panic!("one file") };
    let whole = fs::read(path).unwrap();
    let keep = (2..11).map(|main| Revision::new(main, 0)).collect();
    let compaction = Some(Compaction { revision: 11, keep });
    store.enqueue(Batch { compaction, ..batch(2, vec![]) }).unwrap();
    store.wait_compacted(11).unwrap();
    assert!(all(&store).len() == 9 && fs::read(path).unwrap() == whole);

    let engine = store.handle.shared.engine();
    let cells = engine.read_cells(Revision::default()..=Revision::new(11, 0)).unwrap();
    let verify = || cells[0].verify_in_steps(&engine.files, &mut Vec::new(), || ());
    verify().unwrap();
    fs::write(path, &whole[..whole.len() - 1]).unwrap();
    assert!(matches!(cells[0].read(&engine.files, None), Err(StoreError::Damaged(_))));
    assert!(matches!(verify(), Err(StoreError::Damaged(_))));
}

#[test]
fn only_the_newest_damaged_database_is_kept() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    for index in 1..4 {
        let (store, loaded) = Store::open(&dir, quick()).unwrap();
        assert_eq!(loaded, None);
        store.enqueue(batch(index, vec![put(2, 0, 20)])).unwrap();
        drop(store);
        StoreDirectory::open(&dir).unwrap().mark_corrupt("test");
    }
    drop(Store::open(&dir, quick()).unwrap());
    let mut names: Vec<_> =
        fs::read_dir(home.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["state", "state.bad-3"]);
}

/// A closed store with one record and three meta rows.
fn small_store(dir: &Path) -> PathBuf {
    let (store, _) = Store::open(dir, quick()).unwrap();
    let row = |key: u8| MetaRow { table: 5, key: vec![key], value: Some(vec![key; 9]) };
    store
        .enqueue(Batch { meta_rows: [1, 2, 3].map(row).into(), ..batch(1, vec![put(2, 0, 20)]) })
        .unwrap();
    store.handle.shared.engine().dir().to_path_buf()
}

#[test]
fn startups_that_are_killed_while_loading_keep_the_database() {
    let home = tempfile::tempdir().unwrap();
    small_store(home.path());
    // None of these gets to load_records.
    for _ in 0..5 {
        assert!(Store::open(home.path(), quick()).unwrap().1.is_some());
    }
}

#[test]
fn a_database_is_found_without_the_file_that_names_it() {
    let home = tempfile::tempdir().unwrap();
    small_store(home.path());
    fs::write(home.path().join("CURRENT"), "?").unwrap();
    assert_eq!(load(&Store::open(home.path(), quick()).unwrap().0).unwrap(), [put(2, 0, 20)]);
}

#[test]
fn a_meta_row_that_is_missing_or_out_of_date_is_damage() {
    let key = cell::row_key(5, &[2]);
    let mut older = Vec::new();
    cell::split_value(&key, b"older", &mut older);
    for cells in [vec![(cell::part_key(&key, 0), None)], older] {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("state");
        Engine::open(&small_store(&dir), 1 << 20).unwrap().write(cells.into(), None).unwrap();
        assert_eq!(Store::open(&dir, quick()).unwrap().1, None);
    }
}

#[test]
fn format_2_is_read_format_1_is_kept_until_its_rebuild_and_a_later_one_is_refused() {
    for format in [1, 2, 4] {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("state");
        let generation = small_store(&dir);
        let engine = Engine::open(&generation, 1 << 20).unwrap();
        let mut mark = engine.mark().unwrap().unwrap().0.encode();
        mark[0] = format;
        let value = cell::seal(cell::MARK_KEY, cell::Kind::Whole, &[&mark[..mark.len() - 8]]);
        engine.write(vec![(cell::MARK_KEY.to_vec(), Some(value))].into(), None).unwrap();
        drop(engine);
        match (format, Store::open(&dir, quick())) {
            (1, Ok((store, None))) => {
                assert_eq!(fs::read_dir(home.path()).unwrap().count(), 2);
                store.remove_leftovers(&HashSet::new()).unwrap();
            }
            (2, Ok((store, Some(loaded)))) => {
                assert_eq!((loaded.meta_rows.len(), load(&store).unwrap().len()), (3, 1));
                store.enqueue(batch(2, vec![put(3, 0, 20)])).unwrap();
                drop(store);
                assert!(Store::open(&dir, quick()).unwrap().1.is_some());
            }
            (4, Err(StoreError::OtherFormat(4))) => assert!(generation.is_dir()),
            (_, other) => panic!("format {format}: {:?}", other.map(|(_, loaded)| loaded)),
        }
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1, "format {format} left a copy");
    }
}

#[test]
fn an_unfinished_snapshot_of_sled_is_removed() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, 20)])).unwrap();
    let generation = store.handle.shared.engine().dir().to_path_buf();
    drop(store);
    fs::write(generation.join("snap.00000000000FFFFF.generating"), b"half").unwrap();
    let (store, loaded) = Store::open(&dir, quick()).unwrap();
    assert!(loaded.is_some());
    assert_eq!(load(&store).unwrap(), [put(2, 0, 20)]);
}

#[test]
fn an_interrupted_defragmentation_leaves_the_old_database() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("state");
    let (store, _) = Store::open(&dir, quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, 20)])).unwrap();
    drop(store);
    let directory = StoreDirectory::open(&dir).unwrap();
    let half = directory.generation(directory.begin().unwrap());
    Engine::open(&half, 1 << 20).unwrap().sync().unwrap();
    let (store, loaded) = Store::open(&dir, quick()).unwrap();
    assert!(loaded.is_some());
    assert_eq!(load(&store).unwrap(), [put(2, 0, 20)]);
    assert!(!half.exists());
}

#[test]
fn a_missing_empty_or_misplaced_record_file_is_damage() {
    let damages: [fn(&[PathBuf]); 3] = [
        |files| fs::remove_file(&files[0]).unwrap(),
        |files| fs::write(&files[0], "").unwrap(),
        |files| _ = fs::copy(&files[1], &files[0]).unwrap(),
    ];
    for damage in damages {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("state");
        let (store, _) = Store::open(&dir, quick()).unwrap();
        store.enqueue(batch(1, vec![put(2, 0, LARGE), put(3, 0, LARGE)])).unwrap();
        drop(store);
        damage(&record_files(&dir));
        let (store, _) = Store::open(&dir, quick()).unwrap();
        assert!(matches!(load(&store), Err(StoreError::Damaged(_))));
        assert_eq!(all(&store), []);
    }
}

#[test]
fn a_flipped_bit_in_a_record_file_is_never_served() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, (2..100).map(|main| put(main, 0, 1000)).collect())).unwrap();
    store.drain().unwrap();
    let file = &record_files(home.path())[0];
    let mut bytes = fs::read(file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(file, bytes).unwrap();
    assert_eq!(value_at(&store, 50, 0), kv_of(&put(50, 0, 1000)), "only one block is read");
    assert!(store.put_at(Revision::new(99, 0)).is_err());
    assert!(store.scan(Revision::default(), 99, &mut |_| ControlFlow::Continue(())).is_err());
}

#[test]
fn a_record_file_without_an_index_is_removed_at_the_start() {
    let home = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(home.path(), quick()).unwrap();
    store.enqueue(batch(1, vec![put(2, 0, 70_000)])).unwrap();
    store.drain().unwrap();
    let used = record_files(home.path());
    let bytes = b"written before a kill".to_vec().into();
    let orphan = record_files::FileWrite { id: 7, offset: 0, bytes, is_last: true };
    store.handle.shared.engine().files.write(&orphan, &mut Throttle::off()).unwrap();
    drop(store);
    assert_eq!(load(&Store::open(home.path(), quick()).unwrap().0).unwrap(), [put(2, 0, 70_000)]);
    assert_eq!(record_files(home.path()), used);
}
