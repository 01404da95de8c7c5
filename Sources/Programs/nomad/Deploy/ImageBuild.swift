import Base
import Glibc
import HTTP
import Workload

/// An image that is built from the checkout.
struct ImageBuild {
  let image: String
  /// The words after `docker`, from `build` on.
  let arguments: [String]
  /// What the engine gets in its environment, since `arguments` are visible to all users.
  var environment: [String: String] = [:]
  /// False if it starts from an image of the same application, which `--pull` would look for in a registry.
  var mayPull = true
  /// What its output must not show.
  var passwords: [String] = []
  /// By their positions in `arguments`, the folders that have secrets which the build must not see.
  private(set) var contexts: [Int: BuildContext] = [:]
  /// The engine's options besides `arguments`.
  var options: [String] = []

  private static let repository = LocalEngine.privatePrefix + "build:"

  /// The tags with which `arguments` begin.
  var names: [String] {
    stride(from: 1, to: arguments.count - 1, by: 2).prefix { arguments[$0] == "-t" }.map { arguments[$0 + 1] }
  }

  /// Finds the `contexts`. The paths of `secretFiles` are absolute.
  mutating func withhold(_ secretFiles: [String], _ call: Invocation) throws {
    let system: LocalSystem = call.system
    for position in arguments.indices.dropFirst() {
      let isMain = position == arguments.count - 1
      guard isMain || arguments[position - 1] == "--build-context" else { continue }
      let path = isMain ? arguments[position] : String(arguments[position].drop { $0 != "=" }.dropFirst())
      let dockerfile = isMain ? dockerfilePosition.map { system.absolute(arguments[$0]).normalizedPath } : nil
      // An address is no folder that has files.
      let context = try BuildContext(system.absolute(path), dockerfile: dockerfile, secretFiles: secretFiles) {
        paths, folder in
        // Outside Git, this prints nothing.
        let words = ["git", "-C", folder, "-c", "core.quotePath=off", "check-ignore", "--"] + paths
        return try call.capture(["sh", "-c", "\"$@\"", "sh"] + words, isQuiet: true).lines.filter(paths.contains)
      }
      if !context.withheld.isEmpty { contexts[position] = context }
    }
  }

  /// Makes the build one for a processor that a host has. `hosts` has those, as in `arm64`; empty if unknown.
  mutating func fit(to hosts: [String], _ call: Invocation) throws {
    guard let usual: String = hosts.first else { return }
    func fits(_ platform: String) -> Bool {
      let aliases: [String: String] = ["x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64"]
      return platform.lowercased().split(separator: "/").map(String.init).contains { hosts.contains(aliases[$0] ?? $0) }
    }
    if let chosen: String = arguments.dropLast().firstIndex(of: "--platform").map({ arguments[$0 + 1] }) {
      guard !fits(chosen) else { return }
      throw ClientError(
        text: "\(image) has the platform \(chosen), which no host has; remove it, or write linux/\(usual)")
    }
    // Naming the engine's own platform would make some engines pull base images that they have.
    let preset: String? = call.environment("DOCKER_DEFAULT_PLATFORM").flatMap { $0.isEmpty ? nil : $0 }
    guard let own: String = try preset ?? LocalEngine.installed(call).first?.architecture(), !fits(own) else { return }
    options.append("--platform=linux/" + usual)
  }

  private var dockerfilePosition: Int? { arguments.dropLast().firstIndex(of: "-f").map { $0 + 1 } }

  /// Calls `work` with `arguments`, in which copies stand for the `contexts` until it returns.
  private func withCopies<Result>(_ call: Invocation, _ work: ([String]) throws -> Result) throws -> Result {
    guard !contexts.isEmpty else { return try work(arguments) }
    let root = call.temporaryFolder + "/nomad-build-" + randomBytes(8).hexadecimal
    guard unsafe mkdir(root, 0o700) == 0 else {
      throw ClientError(text: "\(root): \(systemMessage(errno)); set TMPDIR")
    }
    defer {
      if (try? call.capture(["sh", "-c", "chmod -R u+rwX \"$0\" && rm -rf \"$0\"", root]).code) != 0 {
        call.console.error("Warning: \(root) could not be removed.")
      }
    }
    var words = arguments
    for (position, context) in contexts {
      let copy = "\(root)/\(position)"
      try context.copy(to: copy, call)
      let isMain = position == words.count - 1
      words[position] = isMain ? copy : words[position].prefix { $0 != "=" } + "=" + copy
      // For a Dockerfile outside the context, the classic builder changes .dockerignore anew in each build.
      guard isMain, let file = dockerfilePosition,
        let inside = BuildContext.path(LocalSystem.resolve(call.system.absolute(words[file])), in: context.folder)
      else { continue }
      words[file] = copy + "/" + inside
    }
    return try work(words)
  }

  private func masked(_ output: Spool) throws -> String {
    var bytes: [UInt8] = []
    while bytes.count < output.count { bytes += try output.chunk(at: bytes.count) }
    let lines: [String] = passwords.flatMap { $0.split(whereSeparator: \.isNewline) }.map(String.init)
    return lines.sorted { $0.count > $1.count }.reduce(String(decoding: bytes, as: UTF8.self)) {
      $0.replacing($1, with: "[redacted]")
    }
  }

  /// Builds the image. Returns its digest, and what is to be pushed unless the cluster has that build. This machine may
  /// be a node, so the image gets its `names` only if it `isBase` for later builds.
  func run(as name: String, in namespace: String, isBase: Bool, known: [ImageView], _ call: Invocation) throws
    -> (digest: String, volumes: [String], saved: SavedImage?)
  {
    guard let engine = LocalEngine.installed(call).first else {
      throw ClientError(
        text: "\(image) has to be built, which needs docker or podman; install one, or build on a host: "
          + "git archive HEAD | ssh HOST nomad deploy -")
    }
    let platform: Substring? = options.first { $0.hasPrefix("--platform=") }?.trimmingPrefix("--platform=")
    call.console.print("==> Building \(image)" + (platform.map { " for \($0)" } ?? ""))
    // A deploy from another checkout may move the image's tag meanwhile. And what a build prints depends on the engine
    // and its image store, and need not name an image. So the build also gets a tag that nobody else uses.
    let tag = Self.repository + randomBytes(8).hexadecimal
    // This one stays, so that the next build finds its layers.
    let lasting = Self.repository + ApplicationSecrets.hash(namespace + "/" + name).prefix(32)
    let words =
      [engine.program, "build", "-t", tag, "-t", lasting] + (call.flags.bool(.pull) && mayPull ? ["--pull"] : [])
      + options
    // A quiet build prints all of its output if it fails.
    let isVerbose: Bool = call.flags.bool(.verbose)
    // A build that is given passwords prints only when it has ended, and without them.
    let redirection: String = !passwords.isEmpty ? "2>&1" : isVerbose ? ">&2" : ""
    let start: [String] = ["sh", "-c", "exec \"$@\" " + redirection, "sh"] + words + (isVerbose ? [] : ["--quiet"])
    let run: CapturedRun = try withCopies(call) {
      try call.capture(start + $0.dropFirst(isBase ? 1 : 1 + 2 * names.count), adding: environment)
    }
    let isBuilt: Bool = run.code == 0
    if !passwords.isEmpty, isVerbose || !isBuilt { call.console.error(try masked(run.output)) }
    // A build can fail, or be interrupted, after it has set the tag.
    defer { engine.remove(tag: tag, mayBeMissing: !isBuilt) }
    try ChildProgram.requireNoInterruption()
    guard isBuilt else {
      let hint = arguments.contains("--build-context") ? "; for additional_contexts, Docker needs buildx" : ""
      let emulation: String? = platform.map {
        "; to run programs for \($0), this machine needs QEMU, or build on a host: "
          + "git archive HEAD | ssh HOST nomad deploy -"
      }
      throw ClientError(text: "the build of \(image) has failed, so nothing was released" + hint + (emulation ?? ""))
    }
    let latest = known.first { $0.name == name && $0.isCurrent && $0.copies != 0 }?.blobs.first?.digest
    // Where the ID is the digest, as in Docker's classic store, an unchanged image need not be saved.
    let volumes: [JSONValue]? = known.first { $0.name == name && $0.isCurrent }?.json["Volumes"]?.array
    if let latest, let volumes, try engine.id(of: tag) == latest { return (latest, volumes.compactMap(\.string), nil) }
    let saved: SavedImage
    do { saved = try SavedImage(engine.save(tag), name: name, known: known) } catch let error as ClientError
      where error.text == SavedImage.hasZstd.text
    {
      // The containerd store keeps a base image's layers as their registry has them.
      guard engine.program == "docker", !options.contains(SavedImage.gzipOutput) else {
        throw ClientError(text: "a layer of \(image) is compressed with zstd; choose a base image that uses gzip")
      }
      var again: ImageBuild = self
      again.options.append(SavedImage.gzipOutput)
      return try again.run(as: name, in: namespace, isBase: isBase, known: known, call)
    }
    let digest = saved.image.reference.digest
    return (digest, saved.image.volumes ?? [], digest == latest && volumes != nil ? nil : saved)
  }
}
