import Base

/// What the name of a mounted path says about it.
enum HostPaths {
  static func belongsToSystem(_ path: String) -> Bool {
    path.isOne(of: "/ /etc /etc/localtime /etc/timezone /etc/passwd /etc/group /etc/hosts /etc/machine-id /var/log")
      || "/run /var/run /proc /sys /dev /lib /usr/bin /usr/src /var/lib/docker /etc/ssl/certs".fields(" ")
        .contains(where: path.isWithin)
  }
}
