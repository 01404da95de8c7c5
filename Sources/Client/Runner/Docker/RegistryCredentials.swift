import Base
import Client
import HTTP
import Reactor

/// What the engine needs to pull from a private registry.
struct RegistryCredentials: Hashable, Sendable {
  var user = ""
  var password = ""
  /// The engine exchanges this one for a token of the registry.
  var token = ""
  /// This one goes to the registry as it is.
  var registryToken = ""

  var headers: [HTTPHeader] {
    guard self != RegistryCredentials() else { return [] }
    var members = Members()
    members.add("username", user)
    members.add("password", password)
    members.add("identitytoken", token)
    members.add("registrytoken", registryToken)
    let bytes = JSONValue.object(members.object).serialized
    return [
      HTTPHeader("X-Registry-Auth", String(Base64.encode(bytes.bytes).map { $0 == "+" ? "-" : $0 == "/" ? "_" : $0 }))
    ]
  }

  /// The operator's credentials, from Docker's `config.json` or else from the plugin's helper. Blocks.
  ///
  /// As the command of Docker 20.10.24 does, it uses the first that the file has of: the registry's entry in
  /// `credHelpers`, `credsStore`, and the registry's entry in `auths`. An empty entry in `credHelpers` means `auths`.
  /// `run` calls a helper's program with an input.
  static func find(
    for image: DockerImage, _ settings: DockerSettings,
    run: (String, [UInt8]) -> ProgramCall = { ProgramCall([$0, "get"], input: $1) }
  ) throws(TaskFailure) -> RegistryCredentials {
    let registry = host(image.repository)
    var found = RegistryCredentials()
    if !settings.credentialsFile.isEmpty {
      guard let file = FileBytes.readAll(settings.credentialsFile, maximum: 1 << 20).flatMap(EngineRequest.json) else {
        throw TaskFailure(.driver, "\(settings.credentialsFile) cannot be read as JSON")
      }
      let entry = { (table: String) -> JSONValue in
        let members = file[table]?.object?.members ?? []
        let exact = members.first { $0.name == addresses(of: registry)[0] }
        return (exact ?? members.first { host($0.name) == registry })?.value ?? JSONValue.null
      }
      let helper = entry("credHelpers").string ?? file["credsStore"]?.string ?? ""
      found = helper.isEmpty ? try read(entry("auths")) : try ask(helper, for: image, run)
    }
    guard found == RegistryCredentials(), !settings.credentialsHelper.isEmpty else { return found }
    return try ask(settings.credentialsHelper, for: image, run)
  }

  /// What a registry's login is stored under. For Docker Hub, `docker login` uses the first and Podman the second.
  private static func addresses(of registry: String) -> [String] {
    registry == "docker.io" ? ["https://index.docker.io/v1/", registry] : [registry]
  }

  /// Empty if the helper has no login, since the image may be public.
  private static func ask(_ helper: String, for image: DockerImage, _ call: (String, [UInt8]) -> ProgramCall)
    throws(TaskFailure) -> RegistryCredentials
  {
    let program = "docker-credential-" + helper
    for address in addresses(of: host(image.repository)) {
      let run = call(program, Array(address.utf8))
      // These words are how the helpers' protocol says that.
      if run.output.starts(with: "credentials not found".utf8) { continue }
      guard run.isSuccess, let answer = EngineRequest.json(run.output) else {
        throw TaskFailure(.driver, "\(program) with input \"\(image.repository)\" failed with stderr: \(run.errors)")
      }
      let user = answer["Username"]?.string ?? ""
      let secret = answer["Secret"]?.string ?? ""
      return user == "<token>" ? RegistryCredentials(token: secret) : RegistryCredentials(user: user, password: secret)
    }
    return RegistryCredentials()
  }

  private static func read(_ entry: JSONValue) throws(TaskFailure) -> RegistryCredentials {
    let text = { (name: String) in entry[name]?.string ?? "" }
    var result = RegistryCredentials(user: text("username"), password: text("password"), token: text("identitytoken"))
    result.registryToken = text("registrytoken")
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
