//! Marks a database as corrupt if the process panics while it loads it.
//!
//! Release builds abort on a panic, and a database that crashes the process while it is loaded would
//! crash every later startup too.
//!
//! # Invariant
//! Only a panic counts. A process that is killed, or that runs out of memory, leaves no mark.

use std::sync::Once;

use parking_lot::Mutex;

use super::directory::StoreDirectory;

/// The directories of the databases that are being loaded.
static LOADING: Mutex<Vec<StoreDirectory>> = Mutex::new(Vec::new());

/// Runs `load`. Where panics unwind, the engine reports them as damage instead.
pub(super) fn blame<T>(directory: &StoreDirectory, load: impl FnOnce() -> T) -> T {
    static HOOK: Once = Once::new();
    if cfg!(panic = "unwind") {
        return load();
    }
    HOOK.call_once(|| {
        let earlier = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let why = format!("the process crashed while it loaded it: {panic}");
            LOADING.lock().iter().for_each(|directory| directory.mark_corrupt(&why));
            earlier(panic);
        }));
    });
    LOADING.lock().push(directory.clone());
    let loaded = load();
    LOADING.lock().retain(|other| other != directory);
    loaded
}
