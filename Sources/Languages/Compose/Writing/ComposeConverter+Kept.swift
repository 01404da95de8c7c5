import Base
import Workload

/// What Compose keeps outside named volumes: a volume without a name, an image's `VOLUME`, and what a service writes to
/// the files of this machine. Each becomes a `KeptPath`.
extension ComposeConverter {
  /// Keeps a folder for each replica, as Docker keeps a volume without a name.
  func keepFolder(_ path: String, of service: ComposeService) {
    guard !service.kept.contains(where: { $0.entry.path == path }) else { return }
    let volume: ComposeVolume = keptVolume("service:" + service.name, label: service.name.slug + "-own", for: service)
    // Each replica has entries of its own.
    volume.writers = 2
    service.kept.append((volume, KeptPath(volume: volume.label, path: path), isOwn: true))
  }

  /// Keeps `ComposeHost.keptFolders`, where the file mounts nothing. Call it after the service's mounts are read.
  func keepFurtherFolders(of service: ComposeService) {
    for path in Set((host.keptFolders[service.name] ?? []).map(\.normalizedPath)).subtracting(service.targets).sorted()
    {
      // An image may name any text, and the client would interpolate a `$`.
      let isPlain: Bool =
        path.hasPrefix("/") && path != "/" && !path.utf8.contains { $0 < 0x20 || "$:,\"".utf8.contains($0) }
      if isPlain, !Self.reservedTargets.contains(path) { keepFolder(path, of: service) }
    }
  }

  /// Sends the bundles, and puts the files of each source that some service may write to into one volume, which all its
  /// mounts share.
  func keepSentFiles() throws {
    let written = Set(services.flatMap(\.sentMounts).filter { !$0.isReadOnly }.map(\.source))
    var sent: [String: [String]] = [:]
    for service in services {
      for mount in service.sentMounts {
        if let path = mount.bundled, let sender = host.sender {
          let bundles =
            try sent[mount.source] ?? sender.send(bundle(of: mount.source, at: path, written.contains(mount.source)))
          sent[mount.source] = bundles
          service.mountedFiles.append(MountedFiles(path: mount.target, bundles: bundles))
        }
        guard written.contains(mount.source) else { continue }
        let name = mount.source.lastComponent.slug
        let volume = keptVolume("sent:" + mount.source, label: name.isEmpty ? "files" : name, for: service)
        if mount.bundled != nil {
          // Whether a release has a canary depends on the data, and another mode of access would replace the instances.
          volume.writers = 2
          keepTree(volume, at: mount.target, as: .sources, isReadOnly: mount.isReadOnly, for: service)
        } else {
          if !service.kept.contains(where: { $0.volume === volume }) { volume.writers += service.writerCount }
          service.kept.append((volume, KeptPath(volume: volume.label, path: mount.target), isOwn: false))
        }
      }
    }
  }

  func keepTree(
    _ volume: ComposeVolume, at target: String, as kind: KeptPath.Kind, isReadOnly: Bool, for service: ComposeService
  ) {
    // The engine has to make the points of the mounts inside. A bundle brings them along.
    let needsPoints =
      !service.mountedFiles.contains { $0.path == target } && !service.innerTargets(of: target).isEmpty
    if isReadOnly, needsPoints {
      note("\(target) is writable, because something else is mounted in it.", at: service.value)
    }
    let tree = KeptPath(volume: volume.label, path: target, kind: kind, isReadOnly: isReadOnly && !needsPoints)
    service.kept.append((volume, tree, isOwn: false))
    service.sourceState = host.sourceStates[service.name]
  }

  private func bundle(of source: String, at path: String, _ isWritable: Bool) -> ComposeBundle {
    var bundle = ComposeBundle(source: source, path: path, isWritable: isWritable)
    var covered: Set<String>?
    for service in services {
      for mount in service.sentMounts where mount.source == source {
        let inner = service.innerTargets(of: mount.target)
        covered = (covered ?? Set(inner)).intersection(inner)
        for suffix in inner {
          bundle.mountPoints[suffix] = mountsFolder(at: mount.target + suffix, in: service)
        }
      }
    }
    // The data of a store is none of the checkout's files.
    let stores = labels.keys.filter { $0.hasPrefix(source + "/") || (source == "./." && $0.hasPrefix("./")) }
    bundle.covered = (covered ?? []).union(stores.map { "/" + $0.dropFirst(source == "./." ? 2 : source.count + 1) })
    return bundle
  }

  private func mountsFolder(at target: String, in service: ComposeService) -> Bool {
    guard let mount = mounts.first(where: { $0.service == service.name && $0.target == target }), mount.label == nil
    else { return true }
    return if case .folder = host.entry(host.absolute(mount.source, from: host.directory)) { true } else { false }
  }

  func keptVolume(_ source: String, label wanted: String, for service: ComposeService) -> ComposeVolume {
    let former: String? = host.running?.sources.filter { $0.value == source }.keys.min()
    let label: String = labels[source] ?? former ?? wanted.unlike(takenLabels)
    labels[source] = label
    return volume(of: source, labelled: label, for: service)
  }
}

extension ComposeService {
  /// The paths below a target at which it mounts something else, each beginning with a slash.
  func innerTargets(of target: String) -> [String] {
    (targets + kept.map(\.entry.path)).filter { $0.hasPrefix(target + "/") }.map { String($0.dropFirst(target.count)) }
  }
}
