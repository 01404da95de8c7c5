import JSON
import JobSchema

/// Something that nomadd does otherwise than Nomad, on purpose.
///
/// `migrate check` names those that concern a cluster, and a test makes the table in docs/reference/compatibility.md
/// from all of them. The texts are therefore Markdown.
struct IntendedDifference: Sendable {
  /// How to tell who is concerned.
  enum Sign: Sendable {
    case job(@Sendable (JobDefinition) -> Bool)
    case group(@Sendable (JobGroup) -> Bool)
    case task(@Sendable (JobTask) -> Bool)
    case volumeFile(TextSearch)
  }

  let topic: String
  let nomad: String
  let nomadd: String
  /// `nil` if files do not show it, or if the check prints a line or a refusal for it.
  let sign: Sign?
  /// It concerns most jobs, so the report does not list them.
  let isCommon: Bool
  /// It can keep a job from running, so the report's conclusion points to it.
  let isSerious: Bool

  init(
    _ topic: String, nomad: String, nomadd: String, sign: Sign? = nil, isCommon: Bool = false, isSerious: Bool = false
  ) {
    self.topic = topic
    self.nomad = nomad
    self.nomadd = nomadd
    self.sign = sign
    self.isCommon = isCommon
    self.isSerious = isSerious
  }

  static let all: [IntendedDifference] = [
    arm,
    Self(
      "the node of a single-writer CSI volume is lost", nomad: "the volume moves after a garbage collection",
      nomadd: "the job waits for [`volume detach`](../guide/volumes.md#when-a-node-is-lost)",
      sign: .group { $0.volumes.contains { isExclusiveCSI($0.value) } }, isSerious: true),
    Self(
      "NVIDIA cards", nomad: "a plugin finds them",
      nomadd: "[built in](../guide/jobs.md), without MIG or statistics; no real card was run, so try one first",
      sign: .task { $0.resources.devices.contains { $0.name.split(separator: "/").prefix(2).contains("gpu") } },
      isSerious: true),
    Self(
      "USB devices", nomad: "a plugin finds them",
      nomadd:
        "[built in](../guide/jobs.md#usb-devices), with other IDs; the client needs its `plugin \"usb\"` block",
      sign: .task { $0.resources.devices.contains { $0.name.split(separator: "/").prefix(2).contains("usb") } }),
    Self(
      "Consul Connect's proxies", nomad: "supported",
      nomadd: "[set up in the same way](../guide/consul.md), but no Envoy has been run, so try one job first",
      sign: .group { $0.services.contains { $0.connect?.isNative == false } }, isSerious: true),
    Self(
      "changes from other hosts, without ACLs", nomad: "accepted",
      nomadd: "only from servers and [`trusted_networks`](../guide/tls.md#run-a-cluster-without-tls-and-acls)"),
    Self(
      "public addresses, without TLS", nomad: "served",
      nomadd: "[only members and named hosts](../guide/tls.md#admit-a-public-address)"),
    Self(
      "task options that reach the host, such as devices", nomad: "several are allowed by default",
      nomadd: "[the client must allow them](../guide/jobs.md#allow-access-to-the-host)"),
    Self(
      "what an `exec` task may do", nomad: "it has a set of default capabilities",
      nomadd: "only `net_bind_service`, with a seccomp filter and no new privileges",
      sign: .task { $0.driver == "exec" }),
    Self(
      "Docker's default log driver", nomad: "`json-file`",
      nomadd: "`local`, so log shippers find no `*-json.log`",
      sign: .task { $0.driver == "docker" && $0.config["logging"] == nil }, isCommon: true),
    Self(
      "a container's entrypoint, on Docker", nomad: "the image's or the job's",
      nomadd: "`nomadd-entrypoint` comes before it, so that no output is lost",
      sign: .task { $0.driver == "docker" }, isCommon: true),
    Self(
      "a template with `change_mode = \"restart\"` changes", nomad: "all allocations restart within `splay`",
      nomadd: "`max_parallel` at a time",
      sign: .group { $0.count > 1 && $0.tasks.flatMap { $0.templates }.contains { $0.changeMode == "restart" } }),
    Self(
      "a running task's secret is deleted or forbidden", nomad: "the task is killed after 5 minutes",
      nomadd: "it keeps the last value, with an event",
      sign: .task { $0.templates.contains { readsSecret.matches($0.data) } }, isCommon: true),
    Self(
      "a `vault` block without an identity", nomad: "accepted; the task never starts",
      nomadd: "refused"),
    Self(
      "an HTTP check is redirected", nomad: "the redirect is followed",
      nomadd: "the check passes",
      sign: .group { $0.allServices.contains { $0.provider == "nomad" && $0.checks.contains { $0.type == "http" } } }),
    Self(
      "a client reboots and reaches no server", nomad: "only system jobs start",
      nomadd: "services start too, after 5 s",
      sign: .job { $0.typeName == "service" }, isCommon: true),
    Self(
      "the host shuts down", nomad: "tasks are left to systemd",
      nomadd: "they get their `kill_signal` and `kill_timeout`",
      sign: .job { _ in true }, isCommon: true),
    Self(
      "only services or checks change", nomad: "all allocations are updated at once",
      nomadd: "`canary` and `max_parallel` apply",
      sign: .group { !$0.allServices.isEmpty }, isCommon: true),
    Self(
      "a service is updated", nomad: "the old task stops, then the image is pulled",
      nomadd: "images, secrets and volumes [come first](../guide/releases.md#what-a-release-checks-first)",
      sign: .job { $0.typeName == "service" }, isCommon: true),
    Self(
      "`env` names a missing item of a `secret`", nomad: "the task gets the placeholder",
      nomadd: "it fails",
      sign: .task { !$0.secrets.isEmpty }),
    Self(
      "a task starts", nomad: "its services are registered at once",
      nomadd: "they wait until it listens",
      sign: .group { !$0.allServices.isEmpty }, isCommon: true),
    Self(
      "a task connects to another namespace or the metadata service", nomad: "allowed",
      nomadd: "[refused](../guide/network.md#close-applications-to-each-other) in a closed private network"),
    Self(
      "an allocation with services stops", nomad: "it waits for `shutdown_delay`",
      nomadd: "at least 2 s in the private network"),
    Self(
      "a `mkdir` volume has a `capacity_max`", nomad: "ignored",
      nomadd: "reserved and enforced, or refused",
      sign: .volumeFile(#"(?s)"mkdir".*\bcapacity_max\b|\bcapacity_max\b.*"mkdir""#)),
    Self(
      "`volume create` of a host volume is repeated", nomad: "a second, empty volume",
      nomadd: "the existing one is kept"),
    Self(
      "`job run` of an unchanged job", nomad: "shows the former deployment",
      nomadd: "says so, and fails if the job is failing"),
    Self(
      "a task's `lifecycle` changes", nomad: "updated in place",
      nomadd: "the allocation is replaced",
      sign: .task { $0.lifecycle != nil }, isCommon: true),
    Self(
      "`job run` of a system job that matches no node", nomad: "exits with 0",
      nomadd: "exits with 2; the job is stored",
      sign: .job { $0.typeName == "system" }),
    Self(
      "`retry_join`", nomad: "tries every 30 s, until the first success",
      nomadd: "tries again after 100 ms, and never stops"),
  ]

  /// A node of a running cluster shows this one too.
  static let arm = Self(
    "Arm hosts", nomad: "supported",
    nomadd: "has run [only under emulation](../guide/install.md#on-arm), so try one first",
    sign: .job(asksForArm), isSerious: true)

  /// The row as lines for a terminal.
  var text: String {
    Self.link.replacing(in: "\(topic)\n  Nomad:  \(nomad)\n  nomadd: \(nomadd)") { $0[1] }
  }

  func concerns(_ job: JobDefinition) -> Bool {
    switch sign {
    case .job(let test): test(job)
    case .group(let test): job.groups.contains(where: test)
    case .task(let test): job.groups.contains { $0.tasks.contains(where: test) }
    case .volumeFile, nil: false
    }
  }

  func concerns(volumeFile text: String) -> Bool {
    if case .volumeFile(let search) = sign { search.matches(text) } else { false }
  }

  static let armArchitecture: TextSearch = #"(?i)\b(arm|aarch64)"#
  private static let link: TextSearch = #"\[([^\]]*)\]\([^)]*\)"#
  private static let readsSecret: TextSearch = #"\b(nomadVar|secret) +\S"#

  private static func asksForArm(_ job: JobDefinition) -> Bool {
    var constraints = job.constraints
    for group in job.groups { constraints += group.constraints + group.tasks.flatMap { $0.constraints } }
    return constraints.contains {
      $0.left.contains("arch") && armArchitecture.matches($0.right) && !["!=", "not"].contains($0.operand)
    }
  }

  private static func isExclusiveCSI(_ volume: VolumeRequest) -> Bool {
    volume.type == "csi" && !["multi-node-reader-only", "multi-node-multi-writer"].contains(volume.accessMode)
  }
}
