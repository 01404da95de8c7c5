import HTTP
import JobFile
import Testing
import Workload

@testable import Client
@testable import Runner

/// Holds the drivers to what `DriverKeys` declares about the operator's consent.
@Suite struct ConsentTests {
  private static let id = RunnerHost.task("t", "").id

  private static func list(_ texts: String...) -> DriverValue { .list(texts.map { .text($0) }) }
  private static func sysctl(_ name: String) -> DriverValue {
    .map(NameMap([(name: name, value: DriverValue.text("1"))]))
  }
  private static func device(_ path: String) -> DriverValue { .map(["host_path": .text(path)]) }
  private static func logging(_ name: String, _ value: String) -> DriverValue {
    .map(["config": .map(NameMap([(name: name, value: DriverValue.text(value))]))])
  }

  private static let hostMounts: [DriverValue] = [
    .map(["source": .text("/srv"), "target": .text("/a"), "type": .text("bind")]),
    .map(["source": .text("data"), "target": .text("/a")]), .map(["target": .text("/a,b"), "type": .text("tmpfs")]),
    .map([
      "bind_options": .map(["propagation": .text("rshared")]), "source": .text("local"), "target": .text("/a"),
      "type": .text("bind"),
    ]),
  ]

  /// For each key that needs consent, values that need it.
  private static let reaching: [String: [DriverValue]] = [
    "volumes": [
      list("/srv:/a"), list("../..:/a"), list("local:/a:ro,unusual"), list("local:/a:rshared"), list("local:/a:U"),
      list("local:/sys/a"), list("local:/a/../proc/a"),
    ],
    "mount": hostMounts, "mounts": hostMounts, "tmpfs": [list("/a,b")], "volume_driver": [.text("local")],
    "logging": [
      logging("path", "/srv/log"), logging("syslog-address", "unix:///srv/log"), logging("PATH", "/srv/log"),
      logging("path=/srv/log", "x"), logging("driver", "x"), .map(["type": .text("passthrough")]),
      .map(["type": .text("future")]), logging("future", "x"), logging("fluentd-address", "/srv/log"),
      logging("awslogs-endpoint", "https://logs.example"), logging("awslogs-region", "a.b"),
    ],
    "storage_opt": [.map(["future": .text("1")])], "group_add": [list("keep-groups"), list("a,b")],
    "sysctl": [
      sysctl("vm.swappiness"), sysctl("net.ipv4.a=b"), sysctl("net.ipv4.future"), sysctl("net.ipv4.ip_forward"),
      sysctl("net.ipv6.conf.all.forwarding"), sysctl("kernel.shm_future"), sysctl("net.core.somaxconn.a"),
    ],
    "mac_address": [.text("02:00:00:00:00:42")],
    "devices": [device("/dev/sda"), device("/dev/dri/../sda"), device("/dev"), device("/srv/link")],
    "privileged": [.bool(true)], "oom_score_adj": [.integer(-1)], "cap_add": [list("sys_admin"), list("ALL")],
    "ulimit": [
      .map(["rtprio": .text("0:99")]), .map(["nice": .text("-1")]), .map(["RTPRIO": .text("99")]),
      .map(["größe": .text("1")]), .map(["future": .text("0")]),
    ],
    "runtime": [.text("other")], "security_opt": [list("seccomp=unconfined"), list("apparmor:unconfined")],
    "pid_mode": [.text("host")], "ipc_mode": [.text("host")], "uts_mode": [.text("host")],
    "userns_mode": [.text("host")], "userns": [.text("host")], "cgroupns": [.text("host"), .text("container:other")],
    "network_mode": [.text("container:other"), .text("ns:/run/netns/other"), .text("a,b")],
    "selinux_opts": [list("disable")],
    "apparmor_profile": [.text("unconfined")], "image": [.text("docker-archive:/srv/image.tar")],
  ]

  /// The entry of `client.options` with which an operator gives the consent.
  private static func option(for consent: DriverKeys.RequiredSetting) -> NameMap<String> {
    let (name, value) =
      switch consent.setting {
      case "allow_privileged": ("privileged.enabled", "true")
      case "volumes.enabled": (consent.setting, "true")
      case "allow_caps": (consent.plugin == "docker" ? "caps.allowlist" : consent.setting, "all")
      case "allow_runtimes": (consent.setting, "other")
      default: (consent.setting, "*")
      }
    return NameMap([(name: "\(consent.plugin).\(name)", value: value)])
  }

  /// Why the driver would not start the task; nil if it would.
  private func refusal(_ driver: String, _ key: String, _ value: DriverValue, with options: NameMap<String> = [:])
    -> String?
  {
    var task = TaskSpecification(id: Self.id)
    task.driver = driver
    task.memoryMB = 64
    task.config[driver == "exec" ? "command" : "image"] = .text("busybox")
    task.config[key] = driver == "podman" && key == "devices" ? podmanDevice(value) : value
    return Self.refusal(of: task, with: options)
  }

  static func refusal(of task: TaskSpecification, with options: NameMap<String> = [:]) -> String? {
    do throws(TaskFailure) {
      var restrictions = TaskRestrictions()
      try restrictions.apply(options)
      if task.driver == "exec" {
        _ = try ExecConfig(task.config).namespaces(within: restrictions)
        _ = try ExecConfig(task.config).capabilities(isRoot: false, within: restrictions)
        return nil
      }
      var settings = DockerSettings()
      try settings.apply(options)
      let config = try DockerConfig(of: task)
      let directory = TaskDirectory("/data", Self.id)
      try config.requireOperatorOptIn(of: settings, in: directory, of: Self.id.allocation)
      _ = try ContainerRequest(
        specification: task, config: config, settings: settings, directory: directory, readFile: { _ in nil }
      ).body()
      return nil
    } catch {
      return error.text
    }
  }

  @Test func `a combining mark does not hide the options of a tmpfs`() {
    let text = refusal("podman", "tmpfs", .list([.text("/a:\u{301}b")])) ?? "accepted"
    #expect(text.contains("without options"))
  }

  @Test(arguments: ["/dev", "/proc/a", "/sys/a", "/dev/shm", "/tmp"])
  func `a tmpfs needs consent at the same targets as a directory`(target: String) {
    let mount = DriverValue.map(["target": .text(target), "type": .text("tmpfs")])
    let isAllowed = ["/dev/shm", "/tmp"].contains(target)
    #expect((refusal("docker", "mount", mount) == nil) == isAllowed)
    #expect((refusal("podman", "tmpfs", Self.list(target)) == nil) == isAllowed)
    #expect(refusal("docker", "mount", mount, with: ["docker.volumes.enabled": "true"]) == nil)
  }

  private func podmanDevice(_ value: DriverValue) -> DriverValue {
    guard case .map(let block) = value, let path = block["host_path"] else { return value }
    return .list([path])
  }

  @Test(arguments: ["exec", "docker", "podman"])
  func `a key that leads out of the allocation needs the setting that its refusal names`(driver: String) throws {
    for (key, consent) in try #require(DriverKeys.all[driver]).guarded {
      let values = try #require(Self.reaching[key], "no example for \(key)")
      for value in values {
        let text = refusal(driver, key, value) ?? "accepted"
        #expect(text.contains("\(consent.setting) in the client's plugin \"\(consent.plugin)\""), "\(key): \(text)")
        // No pattern allows a path that climbs.
        guard value != Self.device("/dev/dri/../sda") else { continue }
        #expect(refusal(driver, key, value, with: Self.option(for: consent)) == nil, "\(key) = \(value)")
      }
    }
  }

  @Test func `a container's mounts reach the host only with consent`() throws {
    func mount(_ propagation: String) -> [TaskMount] {
      [TaskMount(source: "/srv", destination: "/v", isReadOnly: true, propagation: propagation)]
    }
    var settings = DockerSettings()
    try settings.requireOperatorOptIn(to: mount("rslave"))
    #expect(throws: TaskFailure.self) { try settings.requireOperatorOptIn(to: mount("rshared")) }
    try settings.apply(["docker.volumes.enabled": "true"])
    try settings.requireOperatorOptIn(to: mount("rshared"))
  }

  @Test(arguments: ["/a,b", "/a\"b", "/a\nb", "/a b"], ["Source", "Target"])
  func `on Podman a mount with a separator in its path is refused`(path: String, field: String) throws {
    let task = TaskSpecification(id: Self.id)
    var request = ContainerRequest(
      specification: task, config: try DockerConfig(["image": .text("busybox")]), settings: DockerSettings(),
      directory: TaskDirectory("/data", Self.id), readFile: { _ in nil })
    let mount = JSONObject(members: [.init(name: field, value: .string(path))])
    let body: JSONValue = ["HostConfig": ["Mounts": [.object(mount)]]]
    try request.rejectSeparatorsInMounts(in: body)
    request.engine = .podman4
    #expect(((try? request.rejectSeparatorsInMounts(in: body)) != nil) == (path == "/a b"))
  }

  @Test(arguments: ["/dev/a:b", "/dev/a"], ["PathOnHost", "PathInContainer"])
  func `on Podman a device with a separator in its path is refused`(path: String, field: String) throws {
    var request = ContainerRequest(
      specification: TaskSpecification(id: Self.id), config: try DockerConfig(["image": .text("busybox")]),
      settings: DockerSettings(), directory: TaskDirectory("/data", Self.id), readFile: { _ in nil })
    let device = JSONObject(members: [.init(name: field, value: .string(path))])
    let body: JSONValue = ["HostConfig": ["Devices": [.object(device)]]]
    try request.rejectSeparatorsInMounts(in: body)
    request.engine = .podman4
    #expect(((try? request.rejectSeparatorsInMounts(in: body)) != nil) == (path == "/dev/a"))
  }

  @Test func `with SELinux a job has no tree labelled unless the operator does`() throws {
    let config = try DockerConfig(["image": .text("busybox"), "volumes": Self.list("local:/a:z")])
    let directory = TaskDirectory("/data", Self.id)
    var settings = DockerSettings()
    settings.hasSELinux = true
    #expect(throws: TaskFailure.self) {
      try config.requireOperatorOptIn(of: settings, in: directory, of: Self.id.allocation)
    }
    settings.selinuxLabel = "z"
    try config.requireOperatorOptIn(of: settings, in: directory, of: Self.id.allocation)
  }

  @Test(arguments: ["/dev/other", "/local/device", "/dev/shm/device", "/dev/../local/device"])
  func `a device is made only where no task can write`(target: String) {
    let text = refusal("docker", "devices", .map(["container_path": .text(target), "host_path": .text("/dev/zero")]))
    #expect((text?.contains("allow_privileged") ?? false) == (target != "/dev/other"))
  }

  @Test(arguments: [
    ("/srv/a", "/sys/a", false), ("/sys", "/sys", true), ("/srv/a", "/etc", false), ("/dev/shm/a", "/dev", false),
  ])
  func `a host volume replaces nothing that the runtime relies on`(source: String, target: String, isAllowed: Bool)
    throws
  {
    var task = TaskSpecification(id: Self.id)
    task.mounts = [TaskMount(source: source, destination: target, isReadOnly: true, propagation: "rprivate")]
    let request = ContainerRequest(
      specification: task, config: try DockerConfig(["image": .text("busybox")]), settings: DockerSettings(),
      directory: TaskDirectory("/data", Self.id), readFile: { _ in nil }, engine: .podman5)
    #expect(((try? request.body()) != nil) == isAllowed)
  }

  @Test(arguments: [
    ("net.core.somaxconn", "network_mode", "host", false), ("net.core.somaxconn", "network_mode", "bridge", true),
    ("net.core.somaxconn", "network_mode", "container:vpn-\(RunnerHost.allocation)", false),
    ("kernel.shmmax", "network_mode", "host", true), ("kernel.shmmax", "ipc_mode", "host", false),
    ("kernel.domainname", "uts_mode", "host", false), ("net.core.somaxconn", "network_mode", "3fa9", false),
  ])
  func `a usual sysctl needs consent in a namespace that may be the host's`(
    name: String, key: String, mode: String, isUsual: Bool
  ) throws {
    var task = TaskSpecification(id: Self.id)
    task.driver = "docker"
    task.config["image"] = .text("busybox")
    task.config["sysctl"] = Self.sysctl(name)
    task.config[key] = .text(mode)
    let directory = TaskDirectory("/data", Self.id)
    var text = "accepted"
    do throws(TaskFailure) {
      try DockerConfig(of: task).requireOperatorOptIn(of: DockerSettings(), in: directory, of: Self.id.allocation)
    } catch {
      text = error.text
    }
    #expect(isUsual ? text == "accepted" : text.contains("the host's") && text.contains("allow_privileged"), "\(text)")
  }

  @Test func `the image that is judged is the one of the created container`() {
    let container: JSONValue = ["Image": "0123abcd", "ImageName": "docker.io/library/busybox:1"]
    #expect(PodmanAdditions.path(ofImageIn: container) == "/v4.0.0/libpod/images/0123abcd/json")
    let unnamed: [JSONValue] = [[:], ["Image": ""], ["Image": "busybox:1"]]
    for description in unnamed { #expect(PodmanAdditions.path(ofImageIn: description) == nil) }
  }

  @Test func `what Podman adds to a container by itself is judged`() {
    let refused: [JSONValue] = [
      ["Config": ["SystemdMode": true]], ["Config": [:], "HostConfig": ["Tmpfs": ["/run": "rw,tmpcopyup"]]],
      ["Config": ["Labels": ["io.containers.autoupdate": "local", "PODMAN_SYSTEMD_UNIT": "a.service"]]], [:],
    ]
    for description in refused { #expect(PodmanAdditions.refusal(ofContainer: description) != nil, "\(description)") }
    let ordinary: JSONValue = [
      "Config": ["Labels": ["PODMAN_SYSTEMD_UNIT": "podman.service"]], "HostConfig": ["Tmpfs": ["/run": "rw,nodev"]],
    ]
    #expect(PodmanAdditions.refusal(ofContainer: ordinary) == nil)
    func accepts(_ image: JSONValue) -> [Bool] {
      [true, false].map { PodmanAdditions.refusal(ofImage: image, passesAnnotations: $0) == nil }
    }
    #expect(accepts(["Annotations": ["org.systemd.property.Description": "'a'"]]) == [false, true])
    #expect(accepts(["Annotations": ["org.opencontainers.image.version": "1"]]) == [true, true])
    #expect(accepts(["Config": ["Env": ["A=1", "B="]]]) == [true, true])
    #expect(accepts(["Config": ["Env": ["not a variable"]]]) == [false, false])
  }

  @Test func `a job cannot replace the label that names its allocation`() {
    func labels(_ name: String) -> DriverValue { .map(NameMap([(name: name, value: DriverValue.text("1"))])) }
    #expect(refusal("podman", "labels", labels(ContainerRequest.label + "="))?.contains("is reserved") == true)
    #expect(refusal("podman", "labels", labels("team")) == nil)
  }

  @Test func `a job's timeout does not end another job's pull`() throws {
    func key(timeout: String) throws -> ImagePull.Key {
      let config = try DockerConfig(["image": .text("busybox"), "image_pull_timeout": .text(timeout)])
      return ImagePull.Key(config, RegistryCredentials(), DockerSettings())
    }
    let short = try key(timeout: "1s")
    let same = try key(timeout: "1000ms")
    let standard = try key(timeout: "")
    #expect(short == same)
    #expect(short != standard)
  }

  @Test func `every key is declared once`() {
    for (driver, keys) in DriverKeys.all {
      #expect(Set(keys.names).count == keys.names.count, "\(driver)")
      #expect(Set(keys.names).isSuperset(of: keys.blocks.keys), "\(driver)")
    }
  }

  @Test func `ordinary containers need no consent`() {
    let ordinary: [(String, DriverValue)] =
      ["/dev/dri", "/dev/dri/renderD128", "/dev/ttyACM0", "/dev/fuse", "/dev/net/tun"].map {
        ("devices", Self.device($0))
      }
      + ["host", "bridge", "backend", "container:vpn-\(Self.id.allocation)"].map { ("network_mode", .text($0)) } + [
        ("ulimit", .map(["memlock": .text("-1"), "nofile": .text("65536"), "rtprio": .text("0")])),
        ("security_opt", Self.list("no-new-privileges")), ("oom_score_adj", .integer(500)),
        ("volumes", Self.list("local/a.conf:/etc/a.conf:ro,z")), ("cgroupns", .text("private")),
        ("sysctl", .map(["net.core.somaxconn": .text("1024"), "net.ipv4.ip_unprivileged_port_start": .text("0")])),
        ("group_add", Self.list("video", "44")), ("storage_opt", .map(["size": .text("1G")])),
        ("volumes", Self.list("local:/dev/shm", "local:/etc/app", "local:/devices")),
        ("logging", Self.logging("fluentd-address", "localhost:24224")), ("logging", .map(["type": .text("loki")])),
        ("logging", Self.logging("max-file", "3")), ("logging", Self.logging("syslog-address", "udp://10.0.0.1:514")),
      ]
    for (key, value) in ordinary { #expect(refusal("docker", key, value) == nil, "\(key) = \(value)") }
  }

  @Test func `an exec task cannot add rights over the files of root`() {
    for name in ["dac_override", "chown", "fowner", "setuid", "setgid", "mknod"] {
      #expect(refusal("exec", "cap_add", Self.list(name))?.contains("allow_caps") == true, "\(name)")
    }
    #expect(refusal("exec", "cap_add", Self.list("net_bind_service")) == nil)
  }

  @Test(
    arguments: [
      ("exec", "root", [:], "user.denylist"), ("exec", "daemon", ["user.denylist": "root,daemon"], "user.denylist"),
      ("docker", "0:5", ["user.checked_drivers": "docker"], "user.denylist"),
      ("docker", ":0", ["user.checked_drivers": "docker"], "user.denylist"),
      ("docker", "", ["user.checked_drivers": "docker"], "user.denylist"),
      ("docker", "named-by-the-image", ["user.checked_drivers": "docker"], "user.denylist"),
      ("docker", "00", ["user.checked_drivers": "docker", "user.denylist": "0"], "user.denylist"),
      ("docker", "", ["user.checked_drivers": "docker", "user.denylist": "0"], "user.denylist"),
      ("docker", "app", ["user.checked_drivers": "docker", "user.denylist": "1000"], "user.denylist"),
      ("exec", "daemon", ["user.denylist": "1"], "user.denylist"),
      ("podman", "0", ["user.checked_drivers": "docker"], "user.denylist"),
      ("docker", "0", ["user.checked_drivers": "podman"], "user.denylist"),
      ("exec", "", ["exec.denied_host_uids": "7,65000-65535"], "denied_host_uids"),
      ("raw_exec", "root", ["raw_exec.denied_host_uids": "0"], "denied_host_uids"),
      ("raw_exec", "daemon", ["raw_exec.denied_host_gids": "1"], "denied_host_gids"),
      ("exec", "", ["driver.denylist": "exec"], "driver.denylist"),
      ("docker", "", ["driver.allowlist": "exec"], "driver.allowlist"),
    ] as [(String, String, [String: String], String)])
  func `a user or driver that the operator has ruled out does not run`(
    driver: String, user: String, options: [String: String], setting: String
  ) throws {
    var task = TaskSpecification(id: Self.id)
    task.driver = driver
    task.user = user
    var restrictions = TaskRestrictions()
    if !options.isEmpty { try restrictions.check(task) }
    try restrictions.apply(NameMap(options.map { (name: $0.key, value: $0.value) }))
    let failure = #expect(throws: TaskFailure.self) { try restrictions.check(task) }
    #expect(failure?.text.contains(setting) == true)
  }

  @Test func `a container whose user is a number passes the list of denied users`() throws {
    var task = TaskSpecification(id: Self.id)
    task.driver = "docker"
    task.user = "65534:0"
    var restrictions = TaskRestrictions()
    try restrictions.apply(["user.checked_drivers": "docker"])
    try restrictions.check(task)
  }

  @Test(arguments: [("exec.denied_host_uids", "9-1"), ("exec.allow_caps", "flying"), ("exec.default_pid_mode", "x")])
  func `a restriction that cannot be read is refused by name`(key: String, value: String) {
    var restrictions = TaskRestrictions()
    let failure = #expect(throws: TaskFailure.self) { try restrictions.apply(NameMap([(name: key, value: value)])) }
    #expect(failure?.text.contains(key) == true)
  }
}
