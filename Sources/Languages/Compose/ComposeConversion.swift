import Base
import JobFile

/// The machine on which a Compose file is converted. The caller does the reading, and all paths are absolute.
public struct ComposeHost {
  /// What is at a path.
  public enum Entry: Equatable, Sendable {
    case missing
    case file(bytes: Int, isExecutable: Bool)
    case folder(names: [String])
    /// A socket, a device, or something that may not be read.
    case other
  }

  /// Why the instances of a service that mounts its sources must not overlap in a release.
  public enum SourceState: Equatable, Sendable {
    /// Both would use the one tree that has the data.
    case holdsData
    /// The running instances have their files in their containers, from which the new ones copy them.
    case awaitsTakeover
  }

  /// The directory in which the job will be parsed and its images built.
  public var directory: String
  public var environment: [String: String]
  public var entry: (String) -> Entry
  /// Nil if the file cannot be read.
  public var read: (String) -> [UInt8]?
  /// The text that the cluster remembers of a file that this machine lacks; nil if there is none.
  ///
  /// Anybody who may deploy in the namespace can have written it, so it gives only values: it stands in for a file of
  /// variables or a secret, reads no variable of `environment`, and chooses no file, service or variable.
  public var remembered: (String) -> String? = { _ in nil }
  /// The application that this conversion is to replace, which may be empty. Nil if the job is not being released.
  public var running: ComposeRunning?
  /// What protects the application of which this is a copy.
  public var inheritedChecks: AccessChecks = AccessChecks()
  /// Without it, mounted files become templates, which must be small texts.
  public var sender: (any ComposeSender)?
  /// By service, the folders with data that the file does not name, such as the `VOLUME`s of its image.
  public var keptFolders: [String: [String]] = [:]
  /// By service. One without an entry may have a canary.
  public var sourceStates: [String: SourceState] = [:]
  /// The item of the job's variable in which the job finds a secret, given the secret's name and value.
  public var secretItem: (_ name: String, _ value: String) -> String = { name, _ in name }
  /// Where a path leads when all its links are followed, as far as it exists.
  public var resolve: (String) -> String = { $0 }
  /// The folder into which an archive was unpacked, if the files came as one. Nothing outside it is read.
  public var archive: String?
  /// The namespace that the user works in, if one is set. A token limited to it mounts only `NAMESPACE--*`.
  public var namespace = ""
  /// Why the ingress would refuse a Traefik tag; nil if it would not.
  public var refusalOfTag: (String) -> String? = { _ in nil }

  public init(
    directory: String, environment: [String: String], entry: @escaping (String) -> Entry,
    read: @escaping (String) -> [UInt8]?
  ) {
    self.directory = directory
    self.environment = environment
    self.entry = entry
    self.read = read
  }

  /// Nil unless the path leads to a regular file with UTF-8 text.
  func text(_ path: String) -> String? {
    guard case .file = entry(path), let bytes = read(path), !bytes.contains(0) else { return nil }
    return String(validating: bytes, as: UTF8.self)
  }

  /// The remembered text, if nothing is at the path.
  func substitute(for path: String) -> String? { entry(path) == .missing ? remembered(path) : nil }

  func absolute(_ path: String, from base: String) -> String {
    if path.hasPrefix("~") { return (environment["HOME", default: "/"] + "/" + path.dropFirst()).normalizedPath }
    return (path.hasPrefix("/") ? path : base + "/" + path).normalizedPath
  }

  /// The path from `directory`, unless they have only the root in common.
  func relative(_ path: String) -> String {
    let from = directory.fields("/")
    let to = path.fields("/")
    let common = zip(from, to).prefix { $0 == $1 }.count
    guard common > 0 else { return path }
    return (from[common...].map { _ in ".." } + to[common...]).joined(separator: "/").normalizedPath
  }
}

/// Why a Compose file cannot be converted, as `compose.yaml:12: sentence`.
public struct ComposeError: Error, Equatable, CustomStringConvertible {
  public let description: String

  init(_ text: String, at place: ComposePlace?) { description = place.map { "\($0): \(text)" } ?? text }

  init(remembered variable: String, chooses what: String, at place: ComposePlace?) {
    self.init(
      "\(variable) is only remembered from the last release, so it may not choose \(what). Set it in your shell.",
      at: place)
  }
}

/// A Compose application as a job, with what must exist before it runs. The same files give the same result in every
/// checkout.
public struct ComposeConversion {
  /// An item of the variable at `variablePath`.
  public struct Secret: Equatable, Sendable {
    public let name: String
    public let value: String
    /// Whether it also looks like a secret. Any other is one only because the Compose file has taken it from outside.
    public let isPassword: Bool
    /// The services that read it. Each is a group with a task, both of the service's name.
    public let readers: [String]
  }

  /// A dynamic host volume.
  public struct Volume: Equatable, Sendable {
    public let name: String
    /// A file for `volume create`.
    public let specification: JobTree
  }

  /// An image to build and push.
  public struct Build: Hashable, Sendable {
    /// Its name in the job.
    public let image: String
    /// The words after `docker`, from `build` on, for the host's `directory`.
    public let arguments: [String]
    /// What the engine needs in its environment: above all the secrets, which `arguments` only names. Each name is an
    /// identifier, and a file chooses none that could steer a program.
    public let environment: [String: String]
    /// Whether it needs the image of an earlier build, which no registry has.
    public let startsFromOwnImage: Bool
  }

  /// A host name that the ingress sends to a service.
  public struct Route: Hashable, Sendable {
    public let service: String
    public let host: String
  }

  /// The job's name.
  public let name: String
  /// The job. Printed as a job file, it reads mounted files by their paths from the host's `directory`.
  public let tree: JobTree
  /// `nomad/jobs/NAME`.
  public let variablePath: String
  public let wiring: VariableWiring
  public let secrets: [Secret]
  public let volumes: [Volume]
  /// By the name of each of the `volumes` that the file declares, the name that Compose gives it in Docker.
  public let composeVolumes: [String: String]
  public let mounts: [ComposeMount]
  /// By label, the source of each volume; see `ComposeRunning.sources`.
  public let sources: [String: String]
  /// The values of `-host` that apply: those given, or else the running version's.
  public let hosts: [String]
  /// In the order in which they have to be built.
  public let builds: [Build]
  public let routes: [Route]
  /// What was left out or works differently, each as `compose.yaml:12, 30: sentence`.
  public let notes: [String]
  /// The Compose files and the files of variables that were read, in the order of reading, from the host's
  /// `directory` where possible.
  public let files: [String]
  /// The files and folders outside the host's `directory` that go into the job or a build, with links resolved.
  public let outsideFiles: [String]
  /// The absolute paths of the files of variables and of secrets, which no build may see. Some may not exist.
  public let secretFiles: [String]
  /// The services that are left out because none of their profiles is active.
  public let inactiveServices: [String]
  /// The images that must not come from a registry.
  public let localImages: [String]
  /// See `ComposeRunning.proxyRules`.
  public let proxyRules: [String: String]

  /// Merges `paths` as `docker compose -f` does; a folder stands for the files that Compose would find in it.
  /// `name` replaces the project's name. `hosts`, each `[SERVICE[:PORT]=]NAME`, replace the host names in the files.
  /// Throws a `ComposeError`.
  public static func convert(_ paths: [String], name: String? = nil, hosts: [String] = [], on host: ComposeHost) throws
    -> Self
  {
    try ComposeFence.around(host) { fence in
      var loader = ComposeLoader(fence)
      let project = try loader.project(paths, named: name)
      return try ComposeConverter(project, notes: loader.notes, fence: fence).conversion(hosts: hosts)
    }
  }
}

/// A line of a Compose file.
struct ComposePlace: Hashable, CustomStringConvertible {
  let file: String
  /// The folder from which the line's relative paths start.
  let base: String
  var line = 1

  var description: String { "\(file):\(line)" }
}

/// What the user has to know about the conversion.
struct ComposeNotes {
  private var places: [String: Set<ComposePlace>] = [:]

  mutating func add(_ text: String, at place: ComposePlace) { places[text, default: []].insert(place) }

  /// Each sentence once for each file, in the order of their first lines.
  var lines: [String] {
    var rows: [(file: String, line: Int, text: String)] = []
    for (text, all) in places {
      for (file, own) in Dictionary(grouping: all, by: \.file) {
        let numbers = own.map(\.line).sorted()
        rows.append((file, numbers[0], "\(file):\(numbers.map { "\($0)" }.joined(separator: ", ")): \(text)"))
      }
    }
    return rows.sorted { $0 < $1 }.map(\.text)
  }
}
