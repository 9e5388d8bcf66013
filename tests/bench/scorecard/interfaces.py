"""The trials that time each feature through each interface, and the summary of their rows."""

import contextlib
import functools
import statistics

from tests.harness import Process

from . import api_rows, tool_rows
from .clients import Gateway, Grpc
from .figures import ETCD, OURS
from .inputs import LARGE, SMALL, Site

GOAL = 0.5  # The share of etcd's processor time that no row should exceed.
USER, PASSWORD = 'root', 'scorecard'
GRPC, GATEWAY, GRPC_PROXY = 'gRPC', 'JSON gateway', 'gRPC proxy'
CTL, UTL, LIBRARY = 'mainstayctl', 'mainstayutl', 'Client library'


@contextlib.contextmanager
def proxy(site, command):
    """Yields a client of a new proxy, whose processor time counts until the block ends."""
    cluster = site.server.cluster
    port, process = cluster.reserve_port(), Process(site.server.dir / 'proxy.log')
    flags = [f'--endpoints={site.member.address}', f'--listen-addr=127.0.0.1:{port}']
    if command == 'grpc-proxy':
        flags.append(f'--advertise-client-url=127.0.0.1:{port}')

    def connect():
        assert process.is_running(), f'the proxy exited: {process.log_tail()}'
        with contextlib.suppress(ConnectionRefusedError):
            return Grpc(port)

    with (
        contextlib.closing(process.spawn(site.candidate.binary, command, 'start', *flags)),
        site.server.wait_until(connect) as client,
    ):
        client.call('Status', {})
        site.meter.daemons.append(process)
        yield client
        site.meter.daemons.remove(process)


def through_api(site, groups, interfaces=(GRPC, GATEWAY, GRPC_PROXY)):
    """Yields each of the interfaces with the rows of the functions in `groups`."""
    connect = {
        GRPC: lambda: Grpc(site.member.port),
        GATEWAY: lambda: Gateway(site.member.port),
        GRPC_PROXY: lambda: proxy(site, 'grpc-proxy'),
    }
    for name in interfaces:
        with connect[name]() as client:
            for group in groups:
                yield name, group(site, client)


def interfaces_with_rows(site):
    """Yields pairs of an interface and some of its rows, which must be read before the next pair.

    The reads come first, so that every interface gets the same store.
    """
    yield from through_api(site, [api_rows.reads])
    yield GRPC, api_rows.streamed_list(site, site.client)  # etcd's proxy lacks this method.
    with proxy(site, 'gateway') as client:
        yield 'TCP proxy', api_rows.plain_reads(site, client)
    with Gateway(site.member.port) as gateway:
        yield 'HTTP', api_rows.pages(site, gateway)
    yield LIBRARY, tool_rows.library_reads(site)
    for group in tool_rows.ctl_reads, tool_rows.ctl_status, tool_rows.ctl_with_tls:
        yield CTL, group(site)
    yield CTL, tool_rows.save_snapshot(site)
    yield UTL, tool_rows.utl(site)

    yield from through_api(
        site, [api_rows.writes, api_rows.leases, api_rows.administration, api_rows.bulk_writes]
    )
    # etcd's proxy renews leases on a timer of its own, so it does not do the same work.
    yield from through_api(site, [api_rows.renewals], [GRPC, GATEWAY])
    yield LIBRARY, tool_rows.library_writes(site)
    for group in tool_rows.ctl_writes, tool_rows.ctl_administration, tool_rows.ctl_bulk_writes:
        yield CTL, group(site)
    # A faster server writes more under these loads, so no row whose cost grows with the store may
    # follow them.
    yield GRPC, api_rows.concurrent_calls(site, site.client, api_rows.CONCURRENT_RENEWALS)
    yield from through_api(site, [api_rows.concurrent_calls], [GRPC, GRPC_PROXY])

    yield from logins(site)


def logins(site):
    with proxy(site, 'grpc-proxy') as client:
        site.member.enable_auth(PASSWORD)
        yield GRPC_PROXY, api_rows.login(site, client, USER, PASSWORD)
    yield GRPC, api_rows.login(site, site.client, USER, PASSWORD)
    with Gateway(site.member.port) as gateway:
        yield GATEWAY, api_rows.login(site, gateway, USER, PASSWORD)
    yield CTL, tool_rows.ctl_login(site, USER, PASSWORD)


def trial(candidate, data):
    with (
        candidate.bench.start(candidate.binary) as server,
        contextlib.closing(interfaces_with_rows(Site(candidate, server, data))) as interfaces,
    ):
        for interface, rows in interfaces:
            for feature, milliseconds in rows:
                yield f'{interface}: {feature}', {f'{data.name} input, CPU ms': milliseconds}


TRIALS = [functools.partial(trial, data=data) for data in (SMALL, LARGE)]


def above_goal(rows):
    """Returns the Rows that exceed the goal, worst first, after those without a ratio."""
    missing = [row for row in rows if row.ratio() is None]
    above = [row for row in rows if row.ratio() is not None and row.ratio() > GOAL]
    return missing + sorted(above, key=lambda row: -row.ratio())


def summary(rows):
    """Returns sentences that count the Rows and give their median ratio."""
    ratios = [row.ratio() for row in rows if row.ratio() is not None]
    if not ratios:
        return 'No row has been measured on both servers.'
    text = (
        f'In the median of {len(ratios)} rows, {OURS} needs {statistics.median(ratios):.2f} of '
        f"{ETCD}'s CPU time.\nRows above half of {ETCD}'s: {sum(r > GOAL for r in ratios)}. "
        f"Rows above {ETCD}'s: {sum(r > 1 for r in ratios)}."
    )
    if missing := len(rows) - len(ratios):
        text += f' Further rows that lack a run: {missing}.'
    return text
