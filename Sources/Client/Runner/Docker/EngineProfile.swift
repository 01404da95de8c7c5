import HTTP

/// How a container engine differs from the others. Each response names its engine, so a run takes the profile from the
/// lookup of its image, and a recovered run from its inspection.
struct EngineProfile: Hashable, Sendable {
  /// Which spelling of a create request the engine needs; see `ContainerRequest`.
  enum Dialect {
    case docker, podman4, podman5
  }

  /// The process through which a container's output passes into the engine's log.
  enum LogWriter {
    /// The engine itself. It loses output when it stops, and its API can send a frame twice.
    case daemon
    /// The container's parent, `conmon`. It keeps no rotated file, and takes the exit code with it if it dies.
    case monitor
  }

  var dialect: Dialect
  var logWriter: LogWriter
  /// The checks of what the engine adds to a container by itself, and of the container's image.
  var privilegeChecks: [StartCheck] = []
  /// The least time limit with which a stop sends a signal before it kills.
  var stopSecondsMin = 0
  /// Whether a name that is in use gets the status 500, like most errors, instead of 409.
  var hidesNameConflicts = false
  /// Whether containers get the `PingSysctl` without asking.
  var allowsPing = true
  /// Whether an entry of `Mounts` includes the submounts of its source, as one of `Binds` does.
  var mountsRecursively = true
  var defaultNetwork: String
  /// Whether the start of a container brings back a lost bridge and lost firewall rules.
  var rebuildsNetworkAtStart = false
  /// What restores the engine's networks under running containers, as the beginning of a sentence.
  var networkRemedy: String

  /// As seen with Docker 20.10.24.
  static let docker = EngineProfile(
    dialect: .docker, logWriter: .daemon, defaultNetwork: "bridge", networkRemedy: "Restart Docker")

  /// As seen with Podman 5.8.2.
  static let podman5 = EngineProfile(
    dialect: .podman5, logWriter: .monitor,
    privilegeChecks: [.container, .image(passesAnnotations: false), .rootFileSystem], stopSecondsMin: 1,
    hidesNameConflicts: true, allowsPing: false, mountsRecursively: false, defaultNetwork: "podman",
    rebuildsNetworkAtStart: true, networkRemedy: "Run \"podman network reload --all\"")

  /// As seen with Podman 4.3.1.
  static let podman4: EngineProfile = {
    var profile = podman5
    profile.dialect = .podman4
    profile.privilegeChecks = [.container, .image(passesAnnotations: true), .rootFileSystem, .workingDirectory]
    return profile
  }()

  /// The checks that a container must pass before it starts, in order. A rootless engine has only its user's rights,
  /// and mounts where the agent cannot look.
  func startChecks(allowsPrivileged: Bool, isRootless: Bool, hasPorts: Bool) -> [StartCheck] {
    let checks = allowsPrivileged ? [] : privilegeChecks.filter { !isRootless || $0 != .rootFileSystem }
    return checks + (hasPorts ? [.freePorts] : [])
  }
}

extension Result<HTTPResponse, HTTPRequestFailure> {
  /// The engine that has sent a successful response.
  var engine: EngineProfile? {
    guard case .success(let response) = self else { return nil }
    let version = response.headers.first(named: DockerEngine.podmanHeader).flatMap { Int($0.prefix { $0 != "." }) }
    return version.map { $0 < 5 ? .podman4 : .podman5 } ?? .docker
  }
}
