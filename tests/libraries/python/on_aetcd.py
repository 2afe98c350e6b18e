"""A service on aetcd. Arguments: plain HOST:PORT, or careful HOST:PORT,HOST:PORT,..."""

import asyncio
import itertools
import os
import sys

import aetcd

KEY = f"/app/web/{os.getpid()}".encode()
BACKENDS = b"/app/backend/"


def connect(address, **options):
    host, port = address.rsplit(":", 1)
    name, _, password = os.environ.get("ETCDCTL_USER", "").partition(":")
    return aetcd.Client(host, int(port), name or None, password or None, **options)


async def register(client, check):
    lease = await client.lease(10)
    await client.put(KEY, b"up", lease=lease)
    while True:
        await asyncio.sleep(2)
        renewed = await lease.refresh()
        if check and renewed.TTL <= 0:
            raise LookupError("the lease is gone")


async def follow(client):
    listed = await client.get_prefix(BACKENDS)
    view = {kv.key: kv.value for kv in listed}
    print("view", view, flush=True)
    async for event in await client.watch_prefix(BACKENDS, start_revision=listed.header.revision + 1):
        if event.kind == aetcd.EventKind.DELETE:
            view.pop(event.kv.key, None)
        else:
            view[event.kv.key] = event.kv.value
        print("view", view, flush=True)


async def plain(address):
    async with connect(address) as client:
        await asyncio.gather(register(client, check=False), follow(client))


async def careful(addresses):
    """Starts over at the next member after any error. Renewals test the connection that the watch shares."""
    for address in itertools.cycle(addresses.split(",")):
        client = connect(address, timeout=2, options={"grpc.use_local_subchannel_pool": 1})
        try:
            async with client, asyncio.TaskGroup() as tasks:
                tasks.create_task(register(client, check=True))
                tasks.create_task(follow(client))
        except (ExceptionGroup, aetcd.ClientError) as error:
            print(repr(error), flush=True)
        await asyncio.sleep(1)


asyncio.run({"plain": plain, "careful": careful}[sys.argv[1]](sys.argv[2]))
