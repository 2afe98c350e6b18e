use std::collections::BTreeSet;
use std::io::{ErrorKind, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::PermissionsExt as _;

use nix::libc::{EIO, ENOSPC, EXDEV};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

use super::*;

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<File> {
    let file = File::create_new(path)?;
    file.write_all_at(bytes, 0)?;
    file.sync_all()?;
    Ok(file)
}

fn write_durably(path: &Path, bytes: &[u8]) -> File {
    let file = write_synced(path, bytes).unwrap();
    sync_directory(path.parent().unwrap()).unwrap();
    file
}

fn code<T>(result: io::Result<T>) -> Option<i32> {
    result.err()?.raw_os_error()
}

fn names(disk: &SimulatedDisk) -> String {
    let name = |path: &Path| path.strip_prefix(disk.root()).unwrap().display().to_string();
    disk.files().iter().map(|(path, _)| name(path)).collect::<Vec<_>>().join(" ")
}

/// What `observe` sees after each power loss that is possible after `prepare`.
fn after_every_power_loss<T: Ord>(
    prepare: impl Fn(&Path),
    observe: impl Fn(&SimulatedDisk) -> T,
) -> Vec<T> {
    let (mut seen, mut waiting) = (BTreeSet::new(), vec![Vec::new()]);
    while let Some(mut choices) = waiting.pop() {
        let disk = SimulatedDisk::new();
        prepare(disk.root());
        let mut asked = 0;
        disk.lose_power(&mut |bound| {
            if asked == choices.len() {
                waiting.extend((1..bound).map(|other| [&choices[..], &[other]].concat()));
                choices.push(0);
            }
            asked += 1;
            choices[asked - 1]
        });
        seen.insert(observe(&disk));
    }
    seen.into_iter().collect()
}

/// Makes one random operation below `root`, and describes its result.
fn random_operation(root: &Path, random: &mut StdRng) -> Result<String, ErrorKind> {
    let mut path = || {
        let depth = random.random_range(1..=2);
        (0..depth)
            .fold(root.to_owned(), |it, _| it.join(["a", "b", "c"][random.random_range(..3usize)]))
    };
    let (path, other) = (path(), path());
    let (offset, byte) = (random.random_range(1..40u64), random.random::<u8>());
    let done = |()| String::new();
    let result = match random.random_range(0..14) {
        0 => create_dir_all(&path).map(done),
        1 | 2 => File::create_new(&path).and_then(|mut it| it.write_all(&[byte; 9])).map(done),
        // The kernel has an order of its own among several reasons to refuse.
        3 => Ok(rename(&path, &other).is_ok().to_string()),
        4 => Ok(hard_link(&path, &other).is_ok().to_string()),
        5 => remove_file(&path).map(done),
        6 => remove_dir_all(&path).map(done),
        7 => File::open_rw(&path).and_then(|it| it.write_all_at(&[byte; 5], offset)).map(done),
        8 => File::open_rw(&path).and_then(|it| it.set_len(offset)).map(done),
        9 => File::open_rw(&path).and_then(|it| it.allocate(offset)).map(done),
        10 => read(&path).map(|bytes| format!("{bytes:?} {:?}", size(&path).ok())),
        11 => list(&path)
            .map(|all| format!("{:?}", Vec::from_iter(all.iter().map(|it| it.file_name())))),
        12 => File::open_rw(&path).and_then(|mut file| {
            let (mut first, mut rest) = ([0; 3], Vec::new());
            file.read_exact_at(&mut first, offset / 4)?;
            let position = file.seek(SeekFrom::End(-(offset as i64) / 4))?;
            file.write_all(&[byte])?;
            file.read_to_end(&mut rest)?;
            Ok(format!("{first:?} {position} {rest:?} {}", file.size()?))
        }),
        _ => Ok(format!("{} {}", exists(&path), is_dir(&path))),
    };
    result.map_err(|error| error.kind())
}

#[test]
fn the_simulated_disk_answers_as_the_real_one() {
    for seed in 0..10 {
        let (real, disk) = (tempfile::tempdir().unwrap(), SimulatedDisk::new());
        assert!(is_simulated(disk.root()) && !is_simulated(real.path()));
        let mut random = StdRng::seed_from_u64(seed);
        for step in 0..400 {
            let expected = random_operation(real.path(), &mut random.clone());
            assert_eq!(random_operation(disk.root(), &mut random), expected, "{seed}, step {step}");
        }
    }
}

#[test]
fn after_any_operations_a_power_loss_leaves_a_consistent_disk() {
    for seed in 0..20 {
        let (disk, mut random) = (SimulatedDisk::new(), StdRng::seed_from_u64(seed));
        for _ in 0..10 {
            for _ in 0..60 {
                let _ = random_operation(disk.root(), &mut random);
                let synced = ["", "a", "b", "a/b", "c/c"].get(random.random_range(..30usize));
                let _ = synced.map(|name| sync_directory(&disk.root().join(name)));
            }
            disk.lose_power(&mut |bound| random.random_range(0..bound));
            let survivors = disk.files();
            disk.lose_power(&mut |_| panic!("what has survived is durable"));
            assert_eq!(disk.files(), survivors);
        }
        disk.files().iter().for_each(|(path, _)| remove_file(path).unwrap());
        assert_eq!(disk.used(), 0, "seed {seed}");
    }
}

#[test]
fn any_number_of_parts_is_written_in_order() {
    let (real, disk) = (tempfile::tempdir().unwrap(), SimulatedDisk::new());
    let parts: Vec<Vec<u8>> = (0..5000).map(|at| vec![at as u8; at % 4]).collect();
    let parts: Vec<&[u8]> = parts.iter().map(Vec::as_slice).collect();
    for path in [real.path().join("file"), disk.root().join("file")] {
        write_synced(&path, b"head").unwrap().write_parts_at(&parts, 3).unwrap();
        assert_eq!(read(&path).unwrap(), [b"hea".to_vec(), parts.concat()].concat());
    }
}

#[test]
fn a_short_or_interrupted_write_of_parts_goes_on_and_a_failed_one_ends() {
    use nix::errno::Errno;
    let write = |results: &[nix::Result<usize>]| {
        let (mut results, mut asked) = (results.iter(), Vec::new());
        let written = file::write_parts(&[b"abc", b"", b"de"], 10, |parts, at| {
            asked.push((at, parts[0][0]));
            *results.next().unwrap()
        });
        (written.map_err(|error| error.kind()), asked)
    };
    let asked = vec![(10, b'a'), (12, b'c'), (12, b'c'), (14, b'e')];
    assert_eq!(write(&[Ok(2), Err(Errno::EINTR), Ok(2), Ok(1)]), (Ok(()), asked));
    assert_eq!(write(&[Ok(3), Err(Errno::ENOSPC)]).0, Err(ErrorKind::StorageFull));
    assert_eq!(write(&[Ok(0)]).0, Err(ErrorKind::WriteZero));
}

#[test]
fn real_files_and_directories_belong_to_their_owner_only() {
    let root = tempfile::tempdir().unwrap();
    let (directory, path) = (root.path().join("a/b"), root.path().join("a/b/file"));
    create_dir_all(&directory).unwrap();
    write_durably(&path, b"x").start_writeback(0..1);
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&directory), mode(&path)), (0o700, 0o600));
    assert!(free_bytes(&directory).unwrap() > 0);
}

#[test]
fn a_full_disk_stores_what_fits_and_allows_overwriting() {
    let disk = SimulatedDisk::new();
    disk.set_capacity(Some(10));
    let (path, link) = (disk.root().join("file"), disk.root().join("link"));
    let file = write_durably(&path, b"123456");
    hard_link(&path, &link).unwrap();
    assert_eq!((disk.used(), free_bytes(disk.root()).unwrap()), (6, 4));
    assert_eq!(code(file.allocate(11)), Some(ENOSPC));
    assert_eq!(code(file.write_all_at(b"abcdef", 6)), Some(ENOSPC));
    file.write_all_at(b"xy", 0).unwrap();
    assert_eq!(read(&link).unwrap(), b"xy3456abcd");
    assert_eq!(disk.files(), [(path.clone(), 10), (link.clone(), 10)]);

    remove_file(&path).and_then(|()| remove_file(&link)).unwrap();
    sync_directory(disk.root()).unwrap();
    assert_eq!((disk.used(), file.size().unwrap()), (10, 10), "an open file keeps its space");
    drop(file);
    assert_eq!(disk.used(), 0);
}

#[test]
fn a_stopped_disk_changes_nothing_until_it_resumes() {
    let disk = SimulatedDisk::new();
    let (path, other) = (disk.root().join("file"), disk.root().join("other"));
    disk.stop_after(3);
    let file = write_synced(&path, b"abc").unwrap();
    assert!(!disk.has_stopped());
    let refused = [
        file.write_all_at(b"x", 0),
        file.set_len(0),
        file.sync_data(),
        File::create_new(&other).map(drop),
        create_dir_all(&other),
        rename(&path, &other),
        hard_link(&path, &other),
        remove_file(&path),
        sync_directory(disk.root()),
    ];
    assert_eq!(refused.map(code), [Some(EIO); 9]);
    assert!(disk.has_stopped());
    assert_eq!(
        (list(disk.root()).unwrap(), read(&path).unwrap()),
        (vec![path.clone()], b"abc".into())
    );
    disk.resume();
    remove_file(&path).unwrap();
    assert!(!disk.has_stopped());
}

#[test]
fn each_unsynced_sector_and_the_length_are_old_or_new() {
    let outcomes = after_every_power_loss(
        |root| write_durably(&root.join("f"), &[1; 1024]).write_all_at(&[2; 1024], 512).unwrap(),
        |disk| {
            let bytes = read(&disk.root().join("f")).unwrap();
            assert!(bytes.chunks(512).all(|sector| sector == [sector[0]; 512]));
            bytes.chunks(512).map(|sector| sector[0].to_string()).collect::<String>()
        },
    );
    assert_eq!(outcomes, ["11", "110", "112", "12", "120", "122"]);
}

#[test]
fn bytes_that_were_cut_off_come_back_only_before_a_sync() {
    for (synced, expected) in [(false, &[&b"a\0\0"[..], b"abc"][..]), (true, &[b"a\0\0"])] {
        let prepare = |root: &Path| {
            let file = write_durably(&root.join("f"), b"abc");
            file.set_len(1).and_then(|()| file.allocate(3)).unwrap();
            if synced {
                file.sync_data().unwrap();
            }
        };
        let outcomes = after_every_power_loss(prepare, |it| read(&it.root().join("f")).unwrap());
        assert_eq!(outcomes, expected);
    }
}

#[test]
fn a_prefix_of_the_unsynced_directory_operations_survives() {
    let prepare = |root: &Path| {
        write_durably(&root.join("old"), b"1");
        write_synced(&root.join("temporary"), b"2").unwrap();
        rename(&root.join("temporary"), &root.join("new")).unwrap();
        remove_file(&root.join("old")).unwrap();
    };
    assert_eq!(after_every_power_loss(prepare, names), ["new", "new old", "old", "old temporary"]);
}

#[test]
fn a_sync_covers_its_own_directory_only() {
    let prepare = |root: &Path| {
        create_dir_all(&root.join("d")).unwrap();
        write_durably(&root.join("d/f"), b"1");
    };
    assert_eq!(after_every_power_loss(prepare, names), ["", "d/f"]);
}

#[test]
fn a_synced_move_leaves_no_old_name() {
    let prepare = |root: &Path| {
        create_dir_all(&root.join("d")).and_then(|()| sync_directory(root)).unwrap();
        write_synced(&root.join("f"), b"1").unwrap();
        rename(&root.join("f"), &root.join("d/f")).unwrap();
        sync_directory(&root.join("d")).unwrap();
    };
    assert_eq!(after_every_power_loss(prepare, names), ["d/f"]);
}

#[test]
fn a_replaced_file_comes_back_with_its_contents() {
    let prepare = |root: &Path| {
        create_dir_all(&root.join("d")).unwrap();
        write_durably(&root.join("f"), b"old");
        write_synced(&root.join("temporary"), b"new").unwrap();
        rename(&root.join("temporary"), &root.join("f")).unwrap();
        sync_directory(&root.join("d")).unwrap();
    };
    let outcomes = after_every_power_loss(prepare, |disk| read(&disk.root().join("f")).unwrap());
    assert_eq!(outcomes, [b"new", b"old"]);
}

#[test]
fn damage_survives_a_power_loss_and_open_files_do_not() {
    let disk = SimulatedDisk::new();
    let path = disk.root().join("f");
    let file = write_durably(&path, &[1, 2, 3]);
    disk.flip_byte(&path, 1);
    disk.truncate(&path, 2);
    disk.lose_power(&mut |_| 0);
    assert_eq!(read(&path).unwrap(), [1, !2]);
    assert_eq!(code(file.write_all_at(b"x", 0)), Some(EIO));
    assert!(File::open(&path).unwrap().write_all_at(b"x", 0).is_err(), "opened for reading");
}

#[test]
fn disks_are_separate_and_serve_any_thread_until_they_are_dropped() {
    let (disk, other) = (SimulatedDisk::new(), SimulatedDisk::new());
    let path = disk.root().join("f");
    std::thread::scope(|scope| drop(scope.spawn(|| write_durably(&path, b"1"))));
    assert_eq!((names(&disk), names(&other)), ("f".into(), String::new()));
    assert_eq!(code(rename(&path, &other.root().join("f"))), Some(EXDEV));
    sync_directory(disk.root().parent().unwrap()).unwrap();
    drop(disk);
    assert!(!exists(&path));
    assert_eq!(code(create_dir_all(&path)), Some(EIO), "it must not reach the real disk");
}
