//! Decides on which client thread a connection runs. Pure.
//!
//! Connections stay together while their thread has time to spare: each further thread costs
//! wake-ups and makes the batches smaller. Loads and shares are parts of one processor.
//!
//! Invariant: after a move, both threads have less load than the one that was left had before.

/// A thread with this load gives connections away.
const BUSY: f32 = 0.6;
/// Up to this load a thread is filled before the next one is used.
const ROOMY: f32 = 0.5;
/// A move must improve the balance by this much, because loads and shares are not exact.
const GAIN_MIN: f32 = 0.2;

/// The thread that a connection with this share of the load should move to, if any.
pub fn target(loads: &[f32], from: usize, share: f32) -> Option<usize> {
    let own = *loads.get(from).filter(|own| **own >= BUSY)?;
    let least = || (0..loads.len()).min_by(|a, b| loads[*a].total_cmp(&loads[*b]));
    let to = loads.iter().position(|load| load + share <= ROOMY).or_else(least)?;
    (loads[to] + share + GAIN_MIN <= own).then_some(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The connections of each thread when nothing moves any more. Each wants `demand`, and those of
    /// one thread get a processor at most.
    fn settled(threads: usize, connections: usize, demand: f32) -> Vec<usize> {
        let mut places = vec![0; connections];
        let on = |places: &[usize], at| places.iter().filter(|it| **it == at).count();
        for _ in 0..20 {
            let counts: Vec<usize> = (0..threads).map(|at| on(&places, at)).collect();
            let measured: Vec<f32> =
                counts.iter().map(|count| (*count as f32 * demand).min(1.0)).collect();
            let (before, mut loads) = (places.clone(), measured.clone());
            for place in &mut places {
                let share = measured[*place] / counts[*place] as f32;
                if let Some(to) = target(&loads, *place, share) {
                    loads[*place] -= share;
                    loads[to] += share;
                    *place = to;
                }
            }
            if places == before {
                return counts;
            }
        }
        panic!("the connections do not come to rest");
    }

    #[test]
    fn connections_use_as_many_threads_as_their_load_needs() {
        assert_eq!(settled(4, 10, 0.05), [10, 0, 0, 0]);
        assert_eq!(settled(4, 1, 1.0), [1, 0, 0, 0]);
        assert_eq!(settled(1, 10, 1.0), [10]);
        assert_eq!(settled(4, 10, 0.09), [6, 4, 0, 0]);
        assert_eq!(settled(4, 4, 1.0), [1, 1, 1, 1]);
        assert!(settled(16, 1000, 0.1).iter().all(|count| *count > 0));
    }
}
