"""A long cable for a `Host`. Not every kernel has netem, so a process carries the frames between two TAP devices."""
import collections
import contextlib
import fcntl
import os
import select
import struct
import subprocess
import sys
import time

TUNSETIFF, IFF_TAP_WITHOUT_INFO = 0x400454CA, 0x1002
ETHERNET_HEADER_BYTES = 14


def lengthen(host, round_trip=0.1, bits_a_second=100e6, packet_bytes=1500):
    """Puts the host at this distance, in seconds. Larger packets are dropped without a word."""
    name = host.label[-11:]
    ends = [os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK) for _ in range(2)]
    for end, suffix in zip(ends, ("-a", "-b")):
        fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", f"{name}{suffix}".encode(), IFF_TAP_WITHOUT_INFO))
    # Its priority keeps a busy machine from making the cable slower than it is said to be.
    words = ["nice", "-n", "-15", sys.executable, __file__, *ends, round_trip / 2, bits_a_second / 8, packet_bytes]
    subprocess.Popen([str(word) for word in words], pass_fds=ends)
    # With ARP, the bridge would answer for the sandbox's own address, and frames to that would miss the cable.
    subprocess.run(["sh", "-ec", f"""ip link add {name}-br up arp off type bridge
        ip link set {name}-a txqueuelen 10000 up master {name}-br
        ip link set {name}-b txqueuelen 10000 up master switch
        ip link set {host.label} master {name}-br"""], check=True)


def carry(one, other, delay, bytes_a_second, packet_bytes):
    """A router in front of the cable holds what that carries in a round trip, and drops the rest."""
    under_way = {one: collections.deque(), other: collections.deque()}
    free = {one: 0, other: 0}
    while True:
        due = [frames[0][0] - time.monotonic() for frames in under_way.values() if frames]
        select.select([one, other], [], [], max(0, min(due)) if due else None)
        for source, target in ((one, other), (other, one)):
            now, frames = time.monotonic(), under_way[source]
            with contextlib.suppress(BlockingIOError):
                for _ in range(200):
                    frame = os.read(source, 65536)
                    if len(frame) <= packet_bytes + ETHERNET_HEADER_BYTES and free[source] < now + max(2 * delay, 0.02):
                        free[source] = max(free[source], now) + len(frame) / bytes_a_second
                        frames.append((free[source] + delay, frame))
            while frames and frames[0][0] <= now:
                # A device that is not up yet refuses frames.
                with contextlib.suppress(OSError):
                    os.write(target, frames.popleft()[1])


if __name__ == "__main__":
    carry(int(sys.argv[1]), int(sys.argv[2]), *map(float, sys.argv[3:]))
