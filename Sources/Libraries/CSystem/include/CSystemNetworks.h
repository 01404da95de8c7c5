#ifndef NOMADD_CSYSTEM_NETWORKS_H
#define NOMADD_CSYSTEM_NETWORKS_H

/// Pins a network namespace at `path`: the one that `source` refers to or, if that is empty, a new one with loopback
/// up. Returns 0 or a negative errno.
int csystem_network_keep(const char *source, const char *path);
void csystem_network_release(const char *path);
int csystem_is_namespace(const char *path);

/// Moves the calling thread into the namespace. Returns 0 or a negative errno.
int csystem_network_enter(const char *path);

/// Reads up to `size` bytes of a file as a thread in the namespace at `path` sees it. Returns their number or a
/// negative errno.
long csystem_network_read(const char *path, const char *file, void *buffer, long size);

/// Opens a non-blocking TCP socket in the namespace at `path`. Returns it or a negative errno.
int csystem_network_socket(const char *path, int family, int type, int protocol);

/// Adds the route that the kernel gives a device for its IPv4 address, which is in host byte order. Returns 0 or a
/// negative errno, which is -EEXIST if the main table has a route to that subnet.
int csystem_route_add(int device, unsigned address, int prefix_length);

/// Deletes the conntrack entries for IPv4 UDP flows that originate from `source`, or go to one of `ports`. All are in
/// host byte order. Returns 0 or a negative errno.
int csystem_udp_flows_delete(unsigned source, const unsigned short *ports, long port_count);

/// A network device of the calling thread's namespace.
struct csystem_link {
  int index;
  /// The index of the bridge that it is a port of, or 0.
  int master;
  int is_up;
  /// The index of the other end of a veth pair, in the namespace of that end.
  int peer;
};

/// Returns 0 or a negative errno, which is -ENODEV if there is no such device.
int csystem_link_find(const char *name, struct csystem_link *link);

/// Finds our end of the veth pair whose other end is `name` in the namespace at `path`. Returns 0 or a negative errno,
/// which is -ENODEV if there is no such pair.
int csystem_link_find_peer(const char *path, const char *name, struct csystem_link *link);

#endif
