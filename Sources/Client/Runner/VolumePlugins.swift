import Base
import Client
import Glibc
import JSON
import Reactor
import Wire
import Workload

/// Carries out a client's `VolumeDirective`s with the built-in plugin `mkdir`, or with the operator's executables.
public final class VolumePlugins {
  private let loop: Loop
  private let volumes: String
  private let plugins: String
  private let settings: RunnerSettings
  private var runs: [Int: (ProgramRun, PipeEndpoint)] = [:]
  private var runCount = 0
  /// A task decides how many files a volume has, so deletions do not take more than one thread.
  private let deletions = SerialSteps()
  private var renewal: DelayedCall?

  private static let fingerprintLimit = Interval.seconds(5)
  private static let operationLimit = Interval.seconds(60)
  private static let outputBytesMax = 64 << 10
  private static let pluginsMax = 64

  /// `volumes` and `plugins` are directories, which need not exist.
  public init(volumes: String, plugins: String, _ settings: RunnerSettings, on loop: Loop) {
    self.volumes = volumes
    self.plugins = plugins
    self.settings = settings
    self.loop = loop
    // A plugin that outlived the last agent would run beside the restoration of its volume.
    for name in FileTree.names(in: settings.records, startingWith: "volume.") {
      ProgramRun.kill("\(settings.records)/\(name)")
    }
    scheduleRenewal()
  }

  private func scheduleRenewal() {
    renewal = DelayedCall(on: loop, after: .minutes(1)) { [weak self, volumes] in
      self?.loop.submitWork(in: .bulk) {
        VolumeImage.renewReservations(in: volumes)
        FormerCopies(in: volumes).eraseExpired(at: Loop.wallNow())
      } completion: { [weak self] _ in
        if self?.renewal != nil { self?.scheduleRenewal() }
      }
    }
  }

  /// The attribute of a node that has `mkdir`.
  public static let builtIn = NodeAttribute(HostVolumeConfig.attribute(ofPlugin: "mkdir"), "0.0.1")

  /// Asks every plugin for its version. `report` gets the attributes so far after each plugin finishes, so that a
  /// plugin that hangs delays no other. `warn` gets the name and the error of each unusable plugin.
  public func fingerprint(report: @escaping ([NodeAttribute]) -> Void, warn: @escaping (String, String) -> Void) {
    let names = FileTree.names(in: plugins).sorted().filter { $0 != "mkdir" && program($0) != nil }
    var found: [NodeAttribute] = []
    if names.isEmpty { report([]) }
    for name in names.prefix(Self.pluginsMax) {
      run(name, "fingerprint", [:], within: Self.fingerprintLimit) { result in
        switch result.map({ $0?["version"]?.string ?? "" }) {
        case .success(let version) where Self.isVersion(version):
          found.append(NodeAttribute(HostVolumeConfig.attribute(ofPlugin: name), version))
        case .success: warn(name, #"it must print its version, like {"version": "1.0.0"}"#)
        case .failure(let failure): warn(name, failure.text)
        }
        report(found.sorted { $0.name < $1.name })
      }
    }
  }

  private static func isVersion(_ text: String) -> Bool {
    text.utf8.count <= 64 && text.drop { $0 == "v" }.first?.isNumber == true && !text.contains(" ")
  }

  /// Calls `completion` once, and never synchronously.
  public func perform(_ directive: VolumeDirective, completion: @escaping (VolumeOutcome) -> Void) {
    let volume = directive.volume
    switch (directive.action, volume.plugin) {
    case (.check, _): verify(volume, completion)
    // A volume without a plugin was only registered, so its files are left alone.
    case (.delete, ""): loop.submitWork(in: .disk, { VolumeOutcome.done(volume) }, completion: completion)
    case (.create, "mkdir"):
      loop.submitWork(
        in: .disk, { [volumes] in Self.make(volume, in: volumes, formerPath: directive.formerPath) },
        completion: completion)
    case (.delete, "mkdir"):
      let directories: VolumeDirectories = VolumeDirectories(parent: volumes, id: volume.id)
      deletions.enqueue { [self] in
        loop.submitWork(in: .bulk) { () -> VolumeOutcome in
          var gone: HostVolumeConfig = volume
          do {
            try VolumeDirectories.lockingMirrors(of: [directories]) {
              if volume.isErased { try directories.erase() } else { gone.path = try directories.setAside() }
              unsafe unlink(directories.mirrorOrder)
            }
          } catch {
            return .failure("\(error)")
          }
          return .done(gone)
        } completion: { [self] in
          completion($0)
          deletions.next()
        }
      }
    case (.create, _), (.delete, _): runPlugin(directive, completion)
    }
  }

  /// Kills the plugins that are running.
  public func close() {
    deletions.close()
    renewal.take()?.cancel()
    for (run, pipe) in runs.values {
      run.cancel()
      pipe.close()
    }
    runs = [:]
  }

  private func verify(_ volume: HostVolumeConfig, _ completion: @escaping (VolumeOutcome) -> Void) {
    loop.submitWork(
      in: .outside,
      { () -> VolumeOutcome in
        let path = volume.path
        let start = "could not verify host path for \(volume.name.quoted)"
        guard path.isAbsolutePath, !path.utf8.contains(0) else {
          return .failure("\(start): \(path.quoted) is not an absolute path")
        }
        return unsafe access(path, F_OK) == 0 ? .done(volume) : .failure("\(start): stat \(path): \(Self.lastError)")
      }, completion: completion)
  }

  private static var lastError: String { unsafe String(cString: strerror(errno)).lowercased() }

  // MARK: mkdir

  /// Creates the volume's directory. An existing directory is left unchanged. A volume that has had a directory gets
  /// no new one, because its tasks would start without their data, as when a disk is not mounted.
  ///
  /// A new volume with a capacity gets a `VolumeImage`. That is mounted, and grows to `bytesMax` if `bytes` is 0.
  static func make(_ volume: HostVolumeConfig, in parent: String, formerPath: String?) -> VolumeOutcome {
    // The defaults. An ID of `.max` is -1 to `chown`, which leaves the owner or group unchanged.
    var numbers: [String: UInt32] = ["mode": 0o700, "uid": .max, "gid": .max]
    for (name, text) in volume.parameters {
      guard numbers[name] != nil else {
        return .failure("invalid value for \(name.quoted): unknown mkdir parameter: \(name.quoted)")
      }
      guard let number = UInt32(text, radix: name == "mode" ? 8 : 10), name != "mode" || number <= 0o7777 else {
        let example = name == "mode" ? "0750" : "1000"
        return .failure("invalid value for \(name.quoted): \(text.quoted) is not a number like \"\(example)\"")
      }
      numbers[name] = number
    }
    var made = volume
    made.path = "\(parent)/\(volume.id)"
    made.bytes = 0
    let directories = VolumeDirectories(parent: parent, id: volume.id)
    let image = directories.image
    func makeData(at path: String) throws {
      guard unsafe mkdir(path, 0o700) == 0, unsafe chown(path, numbers["uid"] ?? .max, numbers["gid"] ?? .max) == 0,
        unsafe chmod(path, numbers["mode"] ?? 0o700) == 0
      else {
        defer { unsafe rmdir(path) }
        throw VolumeFailure("cannot create \(path): \(lastError)")
      }
    }
    let mirrored: MirroredImage? = directories.mirroredImage(capacity: volume.bytesMax)
    guard mirrored == nil || image.isMounted else {
      return .failure("it is mirrored, so it waits for the servers, which know whether another host has taken over")
    }
    do {
      let isNew = !image.exists && !FileTree.isDirectory(made.path)
      if isNew, let formerPath {
        if volume.bytes > 0 {
          return .failure("\(image.directory) is missing; mount its disk, put it back, or restore a backup")
        }
        let remedy = formerPath == made.path ? "mount its disk or put it back" : "move \(formerPath) there"
        return .failure("the volume's directory \(made.path) is missing; \(remedy), or create it to start without data")
      }
      if isNew {
        makeDirectories(parent)
        try volume.bytesMax > 0 ? directories.createImage(for: volume, makeData: makeData) : makeData(at: made.path)
      }
      guard image.exists else { return .done(made) }
      if mirrored == nil { try image.attach() }
      if !isNew, volume.bytes == 0, volume.bytesMax > image.capacity ?? 0 {
        try image.grow(to: volume.bytesMax, mirrored)
      }
      made.path = image.data
      made.bytes = image.capacity ?? volume.bytes
      return .done(made)
    } catch {
      return .failure("\(error)")
    }
  }

  /// Errors are ignored here, and surface when the directory is used.
  static func makeDirectories(_ path: String) {
    var done = ""
    for part in path.split(separator: "/") {
      done += "/\(part)"
      unsafe mkdir(done, 0o700)
    }
  }

  // MARK: Executables

  private func program(_ name: String) -> String? {
    let path = "\(plugins)/\(name)"
    guard !name.hasPrefix("."), !name.utf8.contains(0), !name.utf8.contains(UInt8(ascii: "/")) else { return nil }
    return unsafe !FileTree.isDirectory(path) && access(path, X_OK) == 0 ? path : nil
  }

  private func runPlugin(_ directive: VolumeDirective, _ completion: @escaping (VolumeOutcome) -> Void) {
    var volume = directive.volume
    guard program(volume.plugin) != nil else {
      return loop.submitWork(
        in: .disk, { [volume] in VolumeOutcome.failure("no such plugin: \(volume.plugin.quoted)") },
        completion: completion)
    }
    let parameters = JSONObject(members: volume.parameters.map { .init(name: $0.name, value: .string($0.value)) })
    var environment: NameMap<String> = [
      "DHV_VOLUME_ID": volume.id, "DHV_VOLUME_NAME": volume.name, "DHV_NAMESPACE": volume.namespace,
      "DHV_NODE_ID": volume.nodeID, "DHV_NODE_POOL": directive.pool, "DHV_VOLUMES_DIR": volumes,
      "DHV_PLUGIN_DIR": plugins,
    ]
    environment["DHV_PARAMETERS"] = volume.parameters.isEmpty ? "null" : JSONValue.object(parameters).text()
    let isCreation = directive.action == .create
    if isCreation {
      Self.makeDirectories(volumes)
      environment["DHV_CAPACITY_MIN_BYTES"] = "\(volume.bytesMin)"
      environment["DHV_CAPACITY_MAX_BYTES"] = "\(volume.bytesMax)"
    } else {
      environment["DHV_CREATED_PATH"] = volume.path
    }
    let start =
      "error \(isCreation ? "creating" : "deleting") volume \"\(volume.id)\" with plugin \(volume.plugin.quoted)"
    run(volume.plugin, directive.action.rawValue, environment, within: Self.operationLimit) { [self] result in
      switch result {
      case .failure(let failure): completion(.failure("\(start): \(failure.text)"))
      case .success where !isCreation: completion(.done(volume))
      case .success(let answer):
        guard let path = answer?["path"]?.string else {
          return completion(.failure(start + #": it must print JSON like {"path": "/srv/data", "bytes": 0}"#))
        }
        volume.path = path
        volume.bytes = max(0, answer?["bytes"]?.integer ?? 0)
        verify(volume, completion)
      }
    }
  }

  /// Runs a plugin. A successful result holds its output, or nil if that is not JSON.
  private func run(
    _ name: String, _ operation: String, _ environment: NameMap<String>, within limit: Interval,
    completion: @escaping (Result<JSONValue?, TaskFailure>) -> Void
  ) {
    runCount += 1
    let number = runCount
    var output: [UInt8] = []
    let pipe = PipeEndpoint(on: loop) {
      output += $0.prefix(Self.outputBytesMax - output.count)
    } ended: { _ in
    }
    var command = ProcessCommand(
      program: "\(plugins)/\(name)", arguments: [operation], directory: plugins, environment: environment)
    command.environment["DHV_OPERATION"] = operation
    do throws(TaskFailure) {
      guard let (reader, writer) = HostSystem.makePipe() else { throw TaskDirectory.failure("create a pipe") }
      _ = pipe.adopt(reader)
      let run = try ProgramRun(
        command, output: writer, within: limit, record: "\(settings.records)/volume.\(number)", settings.supervisor,
        on: loop
      ) { [weak self] result, errors in
        pipe.readRest()
        pipe.close()
        self?.runs[number] = nil
        let answer = try? JSONValue(parsing: output)
        completion(
          result.flatMap { code in
            if code == 0 { return .success(answer) }
            if code < 0 { return .failure(TaskFailure(.setup, "it was killed after \(GoDuration.text(limit))")) }
            let reason = (answer?["error"]?.string ?? errors).prefix(1024)
            return .failure(TaskFailure(.setup, "exit status \(code)" + (reason.isEmpty ? "" : ": \(reason)")))
          })
      }
      runs[number] = (run, pipe)
    } catch {
      pipe.close()
      loop.submitWork(in: .disk, { error }, completion: { completion(.failure($0)) })
    }
  }
}
