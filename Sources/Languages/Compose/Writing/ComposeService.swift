import Base

/// A service of a Compose file, and what has been decided about it.
final class ComposeService {
  let name: String
  let value: ComposeValue
  let image: String
  let count: Int
  /// The command of its health check; empty if it has none.
  let check: [String]
  /// Whether it runs to its end, as a migration does.
  var isOneShot = false
  /// The names of the services that it waits for.
  var awaited: [String] = []
  var mounts: [(volume: ComposeVolume, target: String, isReadOnly: Bool)] = []
  /// The volumes that get their first content from its image.
  var seeds: [(volume: ComposeVolume, path: String)] = []
  /// The `template` blocks of its mounted files, and the entries of `config.volumes` that put them in place.
  var templates = JobText()
  var binds: [String] = []
  var tmpfs: [(target: String, bytes: Int?)] = []

  init(_ name: String, _ value: ComposeValue, project: String) throws {
    guard name.allSatisfy({ $0.isOfName || "-.".contains($0) }), !name.slug.isEmpty else {
      throw value.expected("a name of letters, digits, dots, dashes and underscores")
    }
    guard value["image"] != nil || value["build"] != nil else { throw value.expected("image or build in \(name)") }
    self.name = name
    self.value = value
    image = try value["image"]?.string() ?? "\(project.slug)-\(name.slug):1"
    count = try (value["deploy"]?["replicas"] ?? value["scale"])?.integer() ?? 1
    let test = value["healthcheck"]?["test"]
    let words = try test?.text.map { ["CMD-SHELL", $0] } ?? test?.words() ?? []
    switch value["healthcheck"]?["disable"]?.isTrue == true ? nil : words.first {
    case nil, "NONE": check = []
    case "CMD": check = Array(words.dropFirst())
    case "CMD-SHELL": check = ["/bin/sh", "-c"] + words.dropFirst()
    default: throw (test ?? value).expected("CMD, CMD-SHELL or NONE first")
    }
  }

  subscript(key: String) -> ComposeValue? { value[key] }

  func map(_ key: String) -> [(name: String, text: String)] {
    (value[key]?.useMembers() ?? []).map { ($0.name, $0.value.text ?? "") }
  }

  var labels: [ComposeValue.Member] {
    [value["labels"], value["deploy"]?["labels"]].flatMap { $0?.useMembers() ?? [] }
  }

  /// The image without its tag, and without the name of Docker's registry.
  var repository: String {
    String(image.trimmingPrefix("docker.io/").trimmingPrefix("library/").prefix { $0 != ":" && $0 != "@" })
  }

  var isPostgres: Bool { repository.isOne(of: "postgres postgis/postgis pgvector/pgvector timescale/timescaledb") }
  var isDatabase: Bool { isPostgres || repository.isOne(of: "mysql mariadb mongo redis valkey/valkey") }

  /// Whether it is a Traefik that reads the labels of containers, which is the work of the ingress.
  var isProxy: Bool {
    guard repository.lastComponent == "traefik" else { return false }
    let mounts = (value["volumes"]?.elements ?? []).compactMap { ($0["source"] ?? $0).text }
    return (mounts + (value["command"]?.texts ?? [])).contains {
      $0.contains("docker.sock") || $0.contains("providers.docker")
    }
  }

  /// Compose cannot say that a service ends, unless another waits for that. Its name usually does.
  var seemsOneShot: Bool {
    let names = "migrate migration migrations migrator init seed seeder setup createbuckets flyway liquibase"
    return name.nameParts.contains { $0.isOne(of: names) } && check.isEmpty && value["ports"] == nil
      && value["expose"] == nil && value["restart"]?.text?.isOne(of: "always unless-stopped") != true
  }
}

/// A named volume or a folder with data, as a dynamic host volume.
final class ComposeVolume {
  /// Its name or path in Compose.
  let source: String
  /// Its name inside the job.
  let label: String
  /// How many instances write to it.
  var writers = 0
  var isSeeded = false

  init(source: String, label: String) {
    self.source = source
    self.label = label
  }

  var accessMode: String { writers > 1 ? "single-node-multi-writer" : "single-node-single-writer" }
}
