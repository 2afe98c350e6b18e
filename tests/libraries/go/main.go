// A service on the registry of Go kit. Arguments: plain|careful HOST:PORT,HOST:PORT,...
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/go-kit/kit/sd"
	"github.com/go-kit/kit/sd/etcdv3"
	"github.com/go-kit/log"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const backends = "/app/backend/"

var service = etcdv3.Service{Key: fmt.Sprint("/app/web/", os.Getpid()), Value: "up"}

func connect(ctx context.Context, hosts ...string) (etcdv3.Client, error) {
	name, password, _ := strings.Cut(os.Getenv("ETCDCTL_USER"), ":")
	return etcdv3.NewClient(ctx, hosts, etcdv3.ClientOptions{
		DialTimeout: 3 * time.Second, DialKeepAlive: 3 * time.Second, Username: name, Password: password,
	})
}

func plain(hosts []string) error {
	client, err := connect(context.Background(), hosts...)
	if err != nil {
		return err
	}
	logger := log.NewLogfmtLogger(os.Stdout)
	etcdv3.NewRegistrar(client, service, logger).Register()
	instancer, err := etcdv3.NewInstancer(client, backends, logger)
	if err != nil {
		return err
	}
	events := make(chan sd.Event, 1)
	instancer.Register(events)
	for event := range events {
		fmt.Println("view", event.Instances, event.Err)
	}
	return nil
}

// careful serves from one member until anything fails. The library reports neither a lost lease nor a restore,
// so it reads its own key and the backends every 2 s.
func careful(host string) error {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	defer cancel()
	watchdog := time.AfterFunc(4*time.Second, cancel)
	client, err := connect(ctx, host)
	if err != nil {
		return err
	}
	if err := client.Register(service); err != nil {
		return err
	}
	changed := make(chan struct{}, 16)
	go func() {
		client.WatchPrefix(backends, changed)
		cancel()
	}()
	var view []string
	for {
		watchdog.Reset(4 * time.Second)
		told := false
		select {
		case <-changed:
			told = true
		case <-time.After(2 * time.Second):
		}
		if own, err := client.GetEntries(service.Key); len(own) == 0 {
			return fmt.Errorf("not registered: %v", err)
		}
		entries, err := client.GetEntries(backends)
		if err != nil {
			return err
		}
		if told {
			view = entries
			fmt.Println("view", view)
		} else if !slices.Equal(view, entries) && len(changed) == 0 {
			return fmt.Errorf("the watch has missed a change")
		}
	}
}

func main() {
	hosts := strings.Split(os.Args[2], ",")
	if os.Args[1] == "plain" {
		panic(plain(hosts))
	}
	for attempt := 0; ; attempt++ {
		fmt.Println(careful(hosts[attempt%len(hosts)]))
		time.Sleep(time.Second)
	}
}
