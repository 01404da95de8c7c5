import Base
import Client
import HTTP
import Reactor

/// What the engine needs to pull from a private registry.
struct RegistryCredentials: Hashable, Sendable {
  var user = ""
  var password = ""
  var token = ""

  var headers: [HTTPHeader] {
    guard self != RegistryCredentials() else { return [] }
    var members = Members()
    members.add("username", user)
    members.add("password", password)
    members.add("identitytoken", token)
    let bytes = JSONValue.object(members.object).serialized
    return [
      HTTPHeader("X-Registry-Auth", String(Base64.encode(bytes.bytes).map { $0 == "+" ? "-" : $0 == "/" ? "_" : $0 }))
    ]
  }

  /// The operator's credentials, from Docker's `config.json` or else from a helper. Blocks.
  static func find(for image: DockerImage, _ settings: DockerSettings) throws(TaskFailure) -> RegistryCredentials {
    let registry = host(image.repository)
    var helper = settings.credentialsHelper
    if !settings.credentialsFile.isEmpty {
      guard let file = FileBytes.readAll(settings.credentialsFile, maximum: 1 << 20).flatMap(EngineRequest.json) else {
        throw TaskFailure(.driver, "\(settings.credentialsFile) cannot be read as JSON")
      }
      let entry = { (table: String) in file[table]?.object?.members.first { host($0.name) == registry }?.value }
      let stored = try read(entry("auths") ?? JSONValue.null)
      if stored != RegistryCredentials() { return stored }
      helper = entry("credHelpers")?.string ?? file["credsStore"]?.string ?? helper
    }
    guard !helper.isEmpty else { return RegistryCredentials() }
    let program = "docker-credential-" + helper
    let run = ProgramCall([program, "get"], input: Array(registry.utf8))
    // The image may be public.
    if run.output.starts(with: "credentials not found".utf8) { return RegistryCredentials() }
    guard run.isSuccess, let answer = EngineRequest.json(run.output) else {
      throw TaskFailure(.driver, "\(program) with input \"\(image.repository)\" failed with stderr: \(run.errors)")
    }
    let (user, secret) = (answer["Username"]?.string ?? "", answer["Secret"]?.string ?? "")
    return user == "<token>" ? RegistryCredentials(token: secret) : RegistryCredentials(user: user, password: secret)
  }

  private static func read(_ entry: JSONValue) throws(TaskFailure) -> RegistryCredentials {
    let text = { (name: String) in entry[name]?.string ?? "" }
    var result = RegistryCredentials(user: text("username"), password: text("password"), token: text("identitytoken"))
    guard !text("auth").isEmpty else { return result }
    guard let pair = try? Base64.decode(text("auth")), let colon = pair.firstIndex(of: UInt8(ascii: ":")) else {
      throw TaskFailure(.driver, "its \"auth\" is not user:password in Base64")
    }
    result.user = String(decoding: pair[..<colon], as: UTF8.self)
    result.password = String(decoding: pair[(colon + 1)...], as: UTF8.self)
    return result
  }

  /// In older files, keys include a scheme and a path.
  private static func host(_ key: String) -> String {
    let host = key.trimmingPrefix("https://").trimmingPrefix("http://").prefix { $0 != "/" }
    return host == "index.docker.io" ? "docker.io" : String(host)
  }
}
