// A service on etcd's Go client, with bugs that can be switched on. Without --bug it is correct.
//
// It registers below /services/, keeps a cache of /config/, campaigns in /election/, writes
// /scheduler/tick while it leads, and counts each of its jobs once in /jobs/count.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

const (
	ttl      = 5 // seconds
	timeout  = 2 * time.Second
	interval = 500 * time.Millisecond
)

var knownBugs = []string{
	"no-reregister", "ignore-compaction", "watch-from-now", "no-require-leader", "one-endpoint",
	"no-relogin", "ignore-restore", "blind-retry", "stale-leader", "no-backoff",
}

type service struct {
	name string
	bugs map[string]bool
	etcd *clientv3.Client

	mu       sync.Mutex
	revision int64         // the highest that etcd has shown
	restored chan struct{} // signals that the revision went back
}

func main() {
	s := &service{
		name:     fmt.Sprintf("worker-%d", os.Getpid()),
		bugs:     map[string]bool{},
		restored: make(chan struct{}, 1),
	}
	endpoints := flag.String("etcd", "", "client URLs, separated by commas")
	flag.Func("bug", "may be repeated: "+strings.Join(knownBugs, ", "), func(name string) error {
		if !slices.Contains(knownBugs, name) {
			return errors.New("no such bug")
		}
		s.bugs[name] = true
		return nil
	})
	flag.Parse()
	if *endpoints == "" || flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	log.SetFlags(log.Ltime | log.Lmicroseconds)
	if err := s.connect(strings.Split(*endpoints, ",")); err != nil {
		log.Fatal(err)
	}

	go s.countJobs(context.Background())
	for {
		// Nothing that these tasks know is valid after a restore, so they start again.
		ctx, cancel := context.WithCancel(context.Background())
		go s.register(ctx)
		go s.cacheConfig(ctx)
		go s.campaign(ctx)
		<-s.restored
		log.Print("the revision went back: starting again")
		cancel()
	}
}

func (s *service) connect(endpoints []string) error {
	if s.bugs["one-endpoint"] {
		endpoints = endpoints[:1]
	}
	// By default gRPC waits up to two minutes before it dials a member again.
	redial := backoff.DefaultConfig
	redial.MaxDelay = time.Second
	config := clientv3.Config{
		Endpoints:            endpoints,
		DialTimeout:          5 * time.Second,
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: timeout,
		Logger:               zap.NewNop(),
		DialOptions: []grpc.DialOption{
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: timeout}),
			grpc.WithChainUnaryInterceptor(s.detectRestore),
		},
	}
	files := transport.TLSInfo{
		TrustedCAFile: os.Getenv("ETCDCTL_CACERT"),
		CertFile:      os.Getenv("ETCDCTL_CERT"),
		KeyFile:       os.Getenv("ETCDCTL_KEY"),
	}
	if files.TrustedCAFile != "" {
		var err error
		if config.TLS, err = files.ClientConfig(); err != nil {
			return err
		}
	}
	config.Username, config.Password, _ = strings.Cut(os.Getenv("ETCDCTL_USER"), ":")

	s.retry(context.Background(), "connect", func(ctx context.Context) (err error) {
		s.etcd, err = clientv3.New(config)
		if err != nil || config.Username == "" || !s.bugs["no-relogin"] {
			return err
		}
		// A client that has a token in the place of the password cannot log in again.
		defer s.etcd.Close()
		login, err := s.etcd.Authenticate(ctx, config.Username, config.Password)
		if err != nil {
			return err
		}
		config.Username, config.Password, config.Token = "", "", login.Token
		s.etcd, err = clientv3.New(config)
		return err
	})
	return nil
}

// Reads and writes are linearizable: only a restore makes one answer with a revision below those
// that were known when it was sent.
func (s *service) detectRestore(ctx context.Context, method string, request, reply any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	s.mu.Lock()
	known := s.revision
	s.mu.Unlock()
	err := invoke(ctx, method, request, reply, conn, options...)
	if err != nil || !strings.HasPrefix(method, "/etcdserverpb.KV/") || s.bugs["ignore-restore"] {
		return err
	}
	revision := reply.(interface {
		GetHeader() *etcdserverpb.ResponseHeader
	}).GetHeader().GetRevision()
	s.mu.Lock()
	defer s.mu.Unlock()
	if revision < known && revision < s.revision {
		s.revision = revision
		select {
		case s.restored <- struct{}{}:
		default:
		}
	}
	s.revision = max(s.revision, revision)
	return nil
}

// A member that is cut off ends the calls of this context, instead of leaving them silent.
func (s *service) requireLeader(ctx context.Context) context.Context {
	if s.bugs["no-require-leader"] {
		return ctx
	}
	return clientv3.WithRequireLeader(ctx)
}

// Repeats a call, each time with a time limit, until it succeeds (true) or ctx ends (false).
func (s *service) retry(ctx context.Context, what string, call func(context.Context) error) bool {
	for pause := 200 * time.Millisecond; ctx.Err() == nil; pause = min(2*pause, time.Second) {
		limited, cancel := context.WithTimeout(s.requireLeader(ctx), timeout)
		err := call(limited)
		cancel()
		if err == nil {
			return true
		}
		log.Printf("%s: %v", what, err)
		s.backOff(pause)
	}
	return false
}

func (s *service) backOff(pause time.Duration) {
	if !s.bugs["no-backoff"] {
		sleepAbout(pause)
	}
}

// The client takes the members in turn. With fixed pauses, its attempts to renew a lease can fall on
// the same member each time, also on one that is cut off.
func sleepAbout(pause time.Duration) {
	time.Sleep(pause/2 + rand.N(pause))
}

// A lease that is renewed until it is lost or ctx ends. It is nil if ctx ends first.
func (s *service) newSession(ctx context.Context) (session *concurrency.Session) {
	s.retry(ctx, "grant", func(limited context.Context) error {
		lease, err := s.etcd.Grant(limited, ttl)
		if err == nil {
			session, err = concurrency.NewSession(s.etcd,
				concurrency.WithLease(lease.ID), concurrency.WithContext(ctx))
		}
		return err
	})
	return session
}

func (s *service) register(ctx context.Context) {
	for session := s.newSession(ctx); session != nil; session = s.newSession(ctx) {
		registered := s.retry(session.Ctx(), "register", func(ctx context.Context) error {
			_, err := s.etcd.Put(ctx, "/services/"+s.name, "up", clientv3.WithLease(session.Lease()))
			return err
		})
		if !registered {
			continue
		}
		log.Printf("registered as %s", s.name)
		<-session.Done()
		if s.bugs["no-reregister"] {
			return
		}
	}
}

func (s *service) cacheConfig(ctx context.Context) {
	cache := map[string]string{}
	var next int64 // the first revision that the cache lacks
	list := func(ctx context.Context) error {
		listed, err := s.etcd.Get(ctx, "/config/", clientv3.WithPrefix())
		if err != nil {
			return err
		}
		clear(cache)
		for _, kv := range listed.Kvs {
			cache[string(kv.Key)] = string(kv.Value)
		}
		next = listed.Header.Revision + 1
		log.Printf("config: %d keys, listed at revision %d", len(cache), next-1)
		return nil
	}
	watch := func() error {
		// A stream of its own: a shared one keeps the token with which it was opened.
		watcher := clientv3.NewWatcher(s.etcd)
		defer watcher.Close()
		// Watch returns when the watch is created. Only that has a time limit.
		ctx, cancel := context.WithCancel(s.requireLeader(ctx))
		defer cancel()
		limit := time.AfterFunc(timeout, cancel)
		answers := watcher.Watch(ctx, "/config/", clientv3.WithPrefix(), clientv3.WithRev(next))
		limit.Stop()
		for answer := range answers {
			if err := answer.Err(); err != nil {
				return err
			}
			for _, event := range answer.Events {
				if event.Type == clientv3.EventTypeDelete {
					delete(cache, string(event.Kv.Key))
				} else {
					cache[string(event.Kv.Key)] = string(event.Kv.Value)
				}
				next = event.Kv.ModRevision + 1
			}
			s.mu.Lock()
			s.revision = max(s.revision, next-1)
			s.mu.Unlock()
			log.Printf("config: %d keys at revision %d", len(cache), next-1)
		}
		return errors.New("closed")
	}

	s.retry(ctx, "list", list)
	for ctx.Err() == nil {
		err := watch()
		log.Printf("watch: %v", err)
		s.backOff(interval)
		compacted := errors.Is(err, rpctypes.ErrCompacted)
		switch {
		case s.bugs["watch-from-now"]:
			next = 0
		case compacted && s.bugs["ignore-compaction"]:
			return
		case compacted:
			s.retry(ctx, "list", list)
		}
	}
}

func (s *service) campaign(ctx context.Context) {
	for session := s.newSession(ctx); session != nil; session = s.newSession(ctx) {
		election := concurrency.NewElection(session, "/election")
		if err := election.Campaign(s.requireLeader(session.Ctx()), s.name); err != nil {
			log.Printf("campaign: %v", err)
		} else if s.bugs["stale-leader"] {
			// Elected once, it asks neither the session nor etcd whether it still leads.
			s.lead(ctx)
		} else {
			s.lead(session.Ctx(), clientv3.Compare(clientv3.CreateRevision(election.Key()), "=", election.Rev()))
		}
		// If this fails, the next leader waits until the lease expires.
		session.Orphan()
		limited, cancel := context.WithTimeout(context.Background(), timeout)
		_, _ = s.etcd.Revoke(limited, session.Lease())
		cancel()
		s.backOff(interval)
	}
}

// Writes until ctx ends or the fence no longer holds.
func (s *service) lead(ctx context.Context, fence ...clientv3.Cmp) {
	log.Print("leading")
	defer log.Print("no longer leading")
	for tick, leads := 1, true; leads && ctx.Err() == nil; tick++ {
		put := clientv3.OpPut("/scheduler/tick", fmt.Sprintf("%s %d", s.name, tick))
		s.retry(ctx, "tick", func(ctx context.Context) error {
			if len(fence) == 0 {
				_, err := s.etcd.Do(ctx, put)
				return err
			}
			answer, err := s.etcd.Txn(ctx).If(fence...).Then(put).Commit()
			leads = err != nil || answer.Succeeded
			return err
		})
		sleepAbout(interval)
	}
}

// Adds each job to a counter that all instances share. The same transaction writes a receipt, which
// shows whether an attempt that ended with an error was applied.
func (s *service) countJobs(ctx context.Context) {
	counter, receipt := "/jobs/count", "/jobs/last/"+s.name
	var count, modified int64
	for number := 1; ; number++ {
		job := fmt.Sprintf("%s-job-%d", s.name, number)
		s.retry(ctx, job, func(ctx context.Context) error {
			for {
				answer, err := s.etcd.Txn(ctx).
					If(clientv3.Compare(clientv3.ModRevision(counter), "=", modified)).
					Then(clientv3.OpPut(counter, fmt.Sprint(count+1)), clientv3.OpPut(receipt, job)).
					Else(clientv3.OpGet(counter), clientv3.OpGet(receipt)).
					Commit()
				if err != nil {
					return err
				}
				if answer.Succeeded {
					count, modified = count+1, answer.Header.Revision
					return nil
				}
				count, modified = 0, 0
				if found := answer.Responses[0].GetResponseRange().Kvs; len(found) > 0 {
					count, _ = strconv.ParseInt(string(found[0].Value), 10, 64)
					modified = found[0].ModRevision
				}
				last := answer.Responses[1].GetResponseRange().Kvs
				if len(last) > 0 && string(last[0].Value) == job && !s.bugs["blind-retry"] {
					return nil
				}
			}
		})
		sleepAbout(interval)
	}
}
