import Base
import Wire
import Workload

/// Artifacts, volumes, and the paths that a job names.
extension TaskPreparation {
  private static let directories: KeyValuePairs = [
    "NOMAD_ALLOC_DIR": "../alloc", "NOMAD_TASK_DIR": "local", "NOMAD_SECRETS_DIR": "secrets",
  ]

  /// Interpolates the source or destination of a template or an artifact, giving a path relative to the task's
  /// directory.
  func taskRelativePath(_ path: String) -> String {
    let place = interpolatedPath(path)
    // An `exec` task is chrooted to its directory, with the shared directory mounted at `alloc`. A file written below
    // that mount point would be hidden, so it goes to the shared directory itself.
    guard driver.fileSystem == .chroot, let parts = AllocationPath(task: task.name)?.appending(place)?.parts,
      parts.starts(with: [task.name, "alloc"])
    else { return place }
    return "../" + parts.dropFirst().joined(separator: "/")
  }

  private func interpolatedPath(_ path: String) -> String {
    // `admits` charges the estimated cost of copying the variables to the task's work limit.
    guard path.utf8.contains(UInt8(ascii: "$")), meter.admits(8 * self.variables.count) else { return path }
    var variables = variables
    for (name, place) in Self.directories { variables[name] = place }
    let result = interpolation(variables).replacing(path)
    guard !path.isAbsolutePath else { return result }
    // A variable of `env` or `meta` may have expanded to a path as the task sees it, such as `/local`. Make that
    // relative.
    for (name, place) in Self.directories {
      guard let seen = groupVariables[name], (result + "/").utf8.starts(with: (seen + "/").utf8) else { continue }
      return place + String(decoding: result.utf8.dropFirst(seen.utf8.count), as: UTF8.self)
    }
    return result
  }

  /// Turns an absolute path, as the task or the host sees it, into one relative to the task's directory.
  func taskRelativePath(ofAbsolute path: String) -> String? {
    let root = "\(host.allocationsDirectory)/\(allocation.id)/"
    let prefixes = [
      (root + task.name + "/", ""), (root + "alloc/", "../alloc/"), ("/alloc/", "../alloc/"), ("/local/", "local/"),
      ("/secrets/", "secrets/"),
    ]
    guard !path.pathParts.contains("..") else { return nil }
    return prefixes.compactMap { outer, inner in path.path(below: outer).map { inner + $0 } }.first
  }

  func artifact(_ block: ArtifactBlock) -> Artifact {
    let replacing = interpolation(seesSecrets: true).replacing
    let destination = block.destination
    var artifact = Artifact(
      source: replacing(block.source), destination: destination.isEmpty ? "local" : taskRelativePath(destination))
    artifact.mode = block.mode
    for (name, value) in block.options { artifact.options[name] = replacing(value) }
    for (name, value) in block.headers { artifact.headers[name] = replacing(value) }
    artifact.isInsecure = block.isInsecure
    artifact.owner = block.changesOwner && !task.user.isEmpty ? task.user : fileOwner
    artifact.job = job.accessKey
    return artifact
  }

  /// Whether another task could move a directory that is about to be mounted. That need not be a sibling: an earlier
  /// run may have passed an open directory to another job. `raw_exec` has access to the host anyway.
  var hasExposedPaths: Bool { group.tasks.contains { DriverCapabilities(of: $0.driver).fileSystem != .host } }

  /// Drivers resolve each destination on the event loop, and compare it with the others.
  private static let mountsMax = 256
  private static let destinationBytesMax = 32 << 10

  func mounts() throws(TaskFailure) -> [TaskMount] {
    guard !task.volumeMounts.isEmpty else { return [] }
    guard isIsolated else {
      throw TaskFailure(
        .setup, "volumes: task driver \(task.driver.quoted) for \(task.name.quoted) does not support host volumes")
    }
    let replacing = interpolation().replacing
    let destinationBytes = task.volumeMounts.reduce(0) { $0 + replacing($1.destination).utf8.count }
    guard task.volumeMounts.count <= Self.mountsMax, destinationBytes <= Self.destinationBytesMax else {
      throw TaskFailure(
        .setup,
        "volumes: a task can have \(Self.mountsMax) mounts, whose destinations have \(Self.destinationBytesMax) bytes "
          + "together; mount a directory in place of many")
    }
    return try task.volumeMounts.map { mount throws(TaskFailure) in
      let volume: NodeVolume = try volume(named: replacing(mount.volume))
      return TaskMount(
        source: volume.path, destination: replacing(mount.destination),
        isReadOnly: volume.isReadOnly || mount.isReadOnly, mode: replacing(mount.propagation))
    }
  }

  /// See `TaskSpecification.keptPaths`.
  func keptPaths() throws(TaskFailure) -> [KeptPlace] {
    try task.keptPaths.prefix(Self.mountsMax).map { kept throws(TaskFailure) in
      let volume: NodeVolume = try volume(named: kept.volume)
      // The client works beside the volume's directory, so that has to be its own.
      guard !volume.id.isEmpty, volume.path.pathParts.contains(where: { $0.hasPrefix(volume.id) }), !volume.isReadOnly
      else {
        throw TaskFailure(.setup, "volumes: \(KeptPath.metaKey) needs a writable volume of the plugin mkdir")
      }
      var place = KeptPlace(kept: kept, directory: volume.path, volumeID: volume.id, isReadOnly: kept.isReadOnly)
      if let files = task.mountedFiles.first(where: { $0.path == kept.path }) {
        place.source = .bundles(files.references(in: allocation.jobKey.namespace))
      } else if let mount = task.templateMounts.first(where: { $0.target == kept.path }) {
        place.source = .templates(mount.place)
        place.isReadOnly = mount.isReadOnly
      }
      return place
    }
  }

  /// See `TaskSpecification.readOnlyFiles`.
  var readOnlyFiles: [String: [ImageReference]] {
    let kept = task.keptPaths.map(\.path)
    let all = task.mountedFiles.prefix(Self.mountsMax).filter { !kept.contains($0.path) }
    return Dictionary(all.map { (("/" + $0.path).canonicalPath, $0.references(in: allocation.jobKey.namespace)) }) {
      $1
    }
  }

  /// The volume of the group's `volume` block with this name.
  private func volume(named name: String) throws(TaskFailure) -> NodeVolume {
    guard let request = group.volumes.values.first(where: { $0.name == name }) else {
      throw TaskFailure(.setup, "volumes: the group has no volume \(name.quoted)")
    }
    let source = request.sourceName(forIndex: allocation.index ?? 0)
    let mounted = host.path(ofVolume: source, for: allocation.id).map {
      NodeVolume(name: source, path: $0, isReadOnly: request.accessMode.hasSuffix("reader-only"))
    }
    guard var volume = request.type == "csi" ? mounted : host.volumes.first(where: { $0.name == source }) else {
      throw TaskFailure(.setup, "volumes: \(request.type) volume validation error: missing \(source)")
    }
    volume.isReadOnly = volume.isReadOnly || request.isReadOnly
    return volume
  }
}
