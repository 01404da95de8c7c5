import Base
import JSON
import Records

// Each field gives its name in the API, then its name in job files. `JobField` defines the modifiers: `or` sets the
// default; `zero` makes the CLI send "", 0 or false for an unset field; `inPlace` lets allocations survive a change;
// `diff` sets the position in a diff; `stage` says which forms of a job have the field; `passthrough` adds no defaults.

/// A `service` block.
public typealias ServiceBlock = JobBlock<ServiceFields>

/// An address that others can look up while the allocation runs.
public final class ServiceFields: BlockFields {
  public static let declaration = BlockDeclaration(ServiceFields(), "Service")

  /// A DNS label; by default the names of job, group and task.
  public let name = text("Name", "name").zero.inPlace
  /// The tags with which the service is registered.
  public let tags = texts("Tags", "tags").inPlace.diff(1)
  /// Replace `tags` while the allocation is a canary.
  public let canaryTags = texts("CanaryTags", "canary_tags").inPlace.diff(2)
  /// Whether other programs may change the service's tags in Consul.
  public let allowsTagOverride = flag("EnableTagOverride", "enable_tag_override").zero.inPlace
  /// The label of a port, or a number.
  public let port = text("PortLabel", "port").zero.inPlace
  /// Whose address is published: `auto`, `host`, `driver`, `alloc` or `alloc_ipv6`.
  public let addressMode = text("AddressMode", "address_mode").zero.defaultIfEmpty("auto").inPlace
  /// A custom address to register for the service.
  public let address = text("Address", "address").zero.inPlace
  /// The service's health checks.
  public let checks = blocks("Checks", "check", CheckFields.self).inPlace.diff(3, as: "Check", by: "Name")
  /// Inherited by the checks, field by field.
  public let checkRestart = block("CheckRestart", "check_restart", CheckRestartFields.self).stage(.posted).inPlace
  /// The service's Consul Connect settings.
  public let connect = block("Connect", "connect", ConnectFields.self)
  /// Published in Consul.
  public let meta = textMap("Meta", "meta").inPlace
  /// Replaces `meta` while the allocation is a canary.
  public let canaryMeta = textMap("CanaryMeta", "canary_meta").inPlace
  /// Further addresses, published in Consul.
  public let taggedAddresses = textMap("TaggedAddresses", "tagged_addresses").inPlace
  /// The task that a group's service belongs to.
  public let task = text("TaskName", "task").zero.inPlace
  /// Inherited by the checks.
  public let onUpdate = text("OnUpdate", "on_update").zero.defaultIfEmpty("require_healthy").inPlace
  /// The workload identity with which the service logs in to Consul.
  public let identity = block("Identity", "identity", IdentityFields.self).inPlace
  /// The service's weights in Consul's DNS.
  public let weights = block("Weights", "weights", WeightsFields.self).inPlace
  /// Where the service is registered: `consul` or `nomad`.
  public let provider = text("Provider", "provider").zero.defaultIfEmpty("consul").inPlace
  /// Any other than `default` needs Nomad Enterprise.
  public let cluster = text("Cluster", "cluster").zero.defaultIfEmpty("default").inPlace
  /// The service's kind in Consul.
  public let kind = text("Kind", "kind").zero.inPlace
  /// Set by the server.
  public let namespace = text("Namespace").omitted.stage(.leader).inPlace
}

/// The weights of a service in Consul's DNS.
public final class WeightsFields: BlockFields {
  public static let declaration = BlockDeclaration(WeightsFields(), "ServiceWeights")

  /// The weight while the service's checks pass.
  public let passing = integer64("Passing", "passing").zero.or(1)
  /// The weight while a check is in the warning state.
  public let warning = integer64("Warning", "warning").zero.or(1)
}

/// A `check` block.
public typealias CheckBlock = JobBlock<CheckFields>

/// A health check of a service.
public final class CheckFields: BlockFields {
  public static let declaration = BlockDeclaration(CheckFields(), "ServiceCheck")

  /// By default made from the name of the service.
  public let name = text("Name", "name").zero
  /// `http` or `tcp`; with Consul also `grpc` or `script`.
  public let type = text("Type", "type").zero
  /// The program of a script check.
  public let command = text("Command", "command").zero
  /// The arguments of `command`.
  public let arguments = texts("Args", "args")
  /// The request path of an HTTP check.
  public let path = text("Path", "path").zero
  /// `http` or `https`.
  public let scheme = text("Protocol", "protocol").zero
  /// Defaults to the service's port.
  public let port = text("PortLabel", "port").zero
  /// The check reaches the service through the Connect proxy.
  public let isExposed = flag("Expose", "expose").zero
  /// Whose address is tested: `host`, `driver` or `alloc`.
  public let addressMode = text("AddressMode", "address_mode").zero
  /// Ignored.
  public let advertise = text("Advertise").zero.stage(.posted)
  /// The time between two runs of the check; at least a second.
  public let interval = duration("Interval", "interval").zero
  /// The timeout of one run; at least a second.
  public let timeout = duration("Timeout", "timeout").zero
  /// The status in Consul before the first run: `passing`, `warning` or `critical`.
  public let initialStatus = text("InitialStatus", "initial_status").zero
  /// Free-form notes for operators.
  public let notes = text("Notes", "notes").zero
  /// The name that the certificate must have.
  public let serverName = text("TLSServerName", "tls_server_name").zero
  /// The certificate is not verified.
  public let skipsVerification = flag("TLSSkipVerify", "tls_skip_verify").zero
  /// The request headers of an HTTP check.
  public let headers = textLists("Header", "header")
  /// The request method of an HTTP check; `GET` if empty.
  public let method = text("Method", "method").zero
  /// When failures restart the task.
  public let checkRestart = block("CheckRestart", "check_restart", CheckRestartFields.self)
  /// The service that a gRPC check asks about.
  public let grpcService = text("GRPCService", "grpc_service").zero
  /// A gRPC check uses TLS.
  public let grpcUsesTLS = flag("GRPCUseTLS", "grpc_use_tls").zero
  /// The task that a script runs in, or that is restarted.
  public let task = text("TaskName", "task").zero
  /// How many successes in a row Consul waits for.
  public let successesBeforePassing = integer("SuccessBeforePassing", "success_before_passing").zero
  /// After how many failures in a row Consul marks the check critical.
  public let failuresBeforeCritical = integer("FailuresBeforeCritical", "failures_before_critical").zero
  /// After how many failures in a row Consul warns.
  public let failuresBeforeWarning = integer("FailuresBeforeWarning", "failures_before_warning").zero
  /// The request body of an HTTP check.
  public let body = text("Body", "body").zero
  /// How the check affects deployment health: `require_healthy`, `ignore_warnings` or `ignore`.
  public let onUpdate = text("OnUpdate", "on_update").zero.defaultIfEmpty("require_healthy")
}

/// When a failing check restarts its task.
public final class CheckRestartFields: BlockFields {
  public static let declaration = BlockDeclaration(CheckRestartFields(), "CheckRestart")

  /// After this many failures in a row; 0: never.
  public let limit = integer64("Limit", "limit").zero
  /// How long after a start failures do not count.
  public let grace = duration("Grace", "grace").or(.seconds(1))
  /// A warning is not a failure.
  public let ignoresWarnings = flag("IgnoreWarnings", "ignore_warnings").zero
}

extension JobBlock<ServiceFields> {
  /// The keys that are set in the service or in its checks, and that only Consul acts on.
  public var consulOnlyKeys: [String] {
    let checks = self.checks
    let weights = [self.weights?.passing ?? 1, self.weights?.warning ?? 1]
    let keys: KeyValuePairs<String, Bool> = [
      "meta": !self.meta.isEmpty,
      "canary_meta": !self.canaryMeta.isEmpty,
      "tagged_addresses": !self.taggedAddresses.isEmpty,
      "enable_tag_override": self.allowsTagOverride,
      "weights": weights.contains { $0 > 1 },
      "kind": !self.kind.isEmpty,
      "initial_status": checks.contains { !$0.initialStatus.isEmpty },
      "success_before_passing": checks.contains { $0.successesBeforePassing > 0 },
      "failures_before_warning": checks.contains { $0.failuresBeforeWarning > 0 },
      "failures_before_critical": checks.contains { $0.failuresBeforeCritical > 0 },
    ]
    return keys.filter(\.value).map(\.key)
  }
}
