// A service on jetcd. Arguments: plain|careful|fenced|naive URL,URL,...

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.*;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.*;
import io.etcd.jetcd.options.*;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchEvent;
import java.time.Duration;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;

public class Service {
    static final String ID = "" + ProcessHandle.current().pid();
    static final ByteSequence BACKENDS = bytes("/app/backend/");

    static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }

    static long register(Client client, int timeout) throws Exception {
        long lease = client.getLeaseClient().grant(10).get(timeout, SECONDS).getID();
        var leased = PutOption.builder().withLeaseId(lease).build();
        client.getKVClient().put(bytes("/app/web/" + ID), bytes("up"), leased).get(timeout, SECONDS);
        return lease;
    }

    // The result completes with the first error of the watch.
    static CompletableFuture<Throwable> follow(Client client, int timeout, boolean requireLeader) throws Exception {
        var list = client.getKVClient().get(BACKENDS, GetOption.builder().isPrefix(true).build()).get(timeout, SECONDS);
        var view = new TreeMap<String, ByteSequence>();
        list.getKvs().forEach(kv -> view.put(kv.getKey().toString(), kv.getValue()));
        System.out.println("view " + view);
        var broken = new CompletableFuture<Throwable>();
        var option = WatchOption.builder().isPrefix(true).withRevision(list.getHeader().getRevision() + 1);
        client.getWatchClient().watch(BACKENDS, option.withRequireLeader(requireLeader).build(), response -> {
            for (var event : response.getEvents()) {
                var kv = event.getKeyValue();
                if (event.getEventType() == WatchEvent.EventType.DELETE) view.remove(kv.getKey().toString());
                else view.put(kv.getKey().toString(), kv.getValue());
            }
            System.out.println("view " + view);
        }, error -> {
            System.out.println("watch: " + error);
            broken.complete(error);
        });
        return broken;
    }

    static void keepAlive(Client client, long lease) {
        var observer = Observers.<LeaseKeepAliveResponse>builder().onError(error -> System.out.println("lease: " + error));
        client.getLeaseClient().keepAlive(lease, observer.build());
    }

    static void plain(Client client) throws Exception {
        keepAlive(client, register(client, 60));
        follow(client, 60, false);
        Thread.currentThread().join();
    }

    // After any error it starts over at the next member. A client of all members keeps calling one that is cut off.
    static void careful(ClientBuilder builder, String[] endpoints) throws Exception {
        builder.keepaliveTime(Duration.ofSeconds(10)).keepaliveTimeout(Duration.ofSeconds(2));
        for (int attempt = 0; ; attempt++, Thread.sleep(1000)) {
            try (var client = builder.endpoints(endpoints[attempt % endpoints.length]).build()) {
                long lease = register(client, 3);
                var broken = follow(client, 3, true);
                while (!broken.isDone() && client.getLeaseClient().keepAliveOnce(lease).get(3, SECONDS).getTTL() > 0) {
                    Thread.sleep(1000);
                }
            } catch (Exception error) {
                System.out.println(error);
            }
        }
    }

    static void lead(Client client, boolean fenced) throws Exception {
        long lease = client.getLeaseClient().grant(10).get().getID();
        keepAlive(client, lease);
        var lock = client.getLockClient().lock(bytes("/app/lock"), lease).get().getKey();
        var held = new Cmp(lock, Cmp.Op.GREATER, CmpTarget.createRevision(0));
        var kv = client.getKVClient();
        for (; ; Thread.sleep(1000)) {
            ByteSequence key = bytes("/app/work"), value = bytes(ID + " " + System.currentTimeMillis());
            if (!fenced) kv.put(key, value).get();
            else if (!kv.txn().If(held).Then(Op.put(key, value, PutOption.DEFAULT)).commit().get().isSucceeded()) return;
            System.out.println("wrote " + value);
        }
    }

    public static void main(String[] args) throws Exception {
        var builder = Client.builder().endpoints(args[1].split(","));
        var login = System.getenv().getOrDefault("ETCDCTL_USER", "").split(":", 2);
        if (login.length == 2) builder.user(bytes(login[0])).password(bytes(login[1]));
        switch (args[0]) {
            case "plain" -> plain(builder.build());
            case "careful" -> careful(builder, args[1].split(","));
            case "fenced", "naive" -> {
                for (; ; Thread.sleep(1000)) {
                    try (var client = builder.build()) {
                        lead(client, args[0].equals("fenced"));
                    } catch (Exception error) {
                        System.out.println(error);
                    }
                }
            }
            default -> throw new IllegalArgumentException(args[0]);
        }
    }
}
