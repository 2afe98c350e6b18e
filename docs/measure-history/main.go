// Measures calls that read history, and how long they delay the puts of another client.
//
//	etcd-tui run -- go -C docs/measure-history run .
//	etcd-tui run --engine etcd -- go -C docs/measure-history run .
//
// It writes 100,000 keys of 1 kB twice, in random order, and calls the leader with etcd's Go client.
// With -million it writes a million keys of 100 bytes once, and measures calls that visit them all.
// It refuses a cluster that was written to before.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	putsPerTxn = 20
	repeats    = 5
	prefix     = "/k/"
)

var (
	ctx              = context.Background()
	keys, valueBytes = 100_000, 1000
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func dial(isLeader bool) *etcd.Client {
	short, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for _, url := range strings.Fields(strings.ReplaceAll(os.Getenv("ETCDCTL_ENDPOINTS"), ",", " ")) {
		client := must(etcd.New(etcd.Config{Endpoints: []string{url}, Logger: zap.NewNop()}))
		status := must(client.Status(short, url))
		if (status.Leader == status.Header.MemberId) == isLeader && status.Header.Revision == 1 {
			return client
		}
		client.Close()
	}
	log.Fatal("ETCDCTL_ENDPOINTS names no new cluster of three: start this with `etcd-tui run`")
	return nil
}

func key(number int) string {
	return fmt.Sprintf("%s%07d", prefix, number)
}

// fill writes all keys, and returns the revision after that.
func fill(client *etcd.Client, seed int64) (revision int64) {
	value := strings.Repeat("v", valueBytes)
	for numbers := range slices.Chunk(rand.New(rand.NewSource(seed)).Perm(keys), putsPerTxn) {
		var puts []etcd.Op
		for _, number := range numbers {
			puts = append(puts, etcd.OpPut(key(number), value))
		}
		revision = must(client.Txn(ctx).Then(puts...).Commit()).Header.Revision
	}
	return revision
}

func awaitEvents(client *etcd.Client, key string, count int, options ...etcd.OpOption) {
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for answer := range client.Watch(watching, key, options...) {
		if count -= len(must(answer.Events, answer.Err())); count <= 0 {
			return
		}
	}
	log.Fatal("the watch ended early")
}

func timed(work func()) time.Duration {
	began := time.Now()
	work()
	return time.Since(began)
}

// measure prints the median time of work, and the p99 of the puts that other sends every 10 ms.
func measure(name string, other *etcd.Client, work func()) {
	var times, puts []time.Duration
	var failed int
	var lock sync.Mutex
	var group sync.WaitGroup
	running, stop := context.WithCancel(ctx)
	group.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); running.Err() == nil; <-tick {
			group.Go(func() {
				var err error
				took := timed(func() { _, err = other.Put(ctx, "other", "") })
				lock.Lock()
				defer lock.Unlock()
				puts = append(puts, took)
				if err != nil {
					failed++
				}
			})
		}
	})
	for range repeats {
		times = append(times, timed(work))
	}
	stop()
	group.Wait()
	slices.Sort(times)
	slices.Sort(puts)
	fmt.Printf("%-32s %6d ms; p99 of other puts %5d ms; %d failed\n",
		name, times[repeats/2].Milliseconds(), puts[len(puts)*99/100].Milliseconds(), failed)
}

func main() {
	million := flag.Bool("million", false, "measure calls that visit a million keys")
	flag.Parse()
	client, other := dial(true), dial(true)
	if *million {
		keys, valueBytes = 1_000_000, 100
		measureManyKeys(client, other)
	} else {
		measureHistory(client, other)
	}
	measure("HashKV", other, func() { must(client.HashKV(ctx, client.Endpoints()[0], 0)) })
	measure("backup", other, func() {
		must(io.Copy(io.Discard, must(client.SnapshotWithVersion(ctx)).Snapshot))
	})
}

func measureManyKeys(client, other *etcd.Client) {
	follower := dial(false)
	fill(client, 1)
	measure("a page of 500 keys", other, func() {
		must(client.Get(ctx, prefix, etcd.WithPrefix(), etcd.WithLimit(500)))
	})
	oldest := etcd.OpGet(prefix, etcd.WithFirstCreate()...)
	measure("the oldest key", other, func() { must(client.Do(ctx, oldest)) })
	measure("compaction", other, func() {
		revision := must(client.Put(ctx, "other", "")).Header.Revision
		must(client.Compact(ctx, revision, etcd.WithCompactPhysical()))
	})
	// The transaction of a lock, over a tenth of the keys.
	owner := etcd.OpGet(prefix+"00", etcd.WithFirstCreate()...)
	measure("lock transaction on a follower", other, func() {
		must(follower.Txn(ctx).Then(etcd.OpPut("lock", ""), owner).Commit())
	})
}

func measureHistory(client, other *etcd.Client) {
	old := fill(client, 1)
	fill(client, 2)
	all, then, since := etcd.WithPrefix(), etcd.WithRev(old), etcd.WithRev(old+1)
	measure("range at an old revision", other, func() { must(client.Get(ctx, prefix, all, then)) })
	measure("the same, keys only", other, func() {
		must(client.Get(ctx, prefix, all, then, etcd.WithKeysOnly()))
	})
	measure("watch from that revision", other, func() { awaitEvents(client, prefix, keys, all, since) })
	measure("the same, with prev_kv", other, func() {
		awaitEvents(client, prefix, keys, all, since, etcd.WithPrevKV())
	})
	measure("300 watches of one key each", other, func() {
		var group sync.WaitGroup
		for number := range 300 {
			group.Go(func() { awaitEvents(client, key(number), 2, etcd.WithRev(1)) })
		}
		group.Wait()
	})
}
