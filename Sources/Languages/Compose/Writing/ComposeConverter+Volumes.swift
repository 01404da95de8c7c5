import Base

/// An entry of a service's `volumes` that has a source.
struct ComposeMountEntry {
  let service: ComposeService
  let value: ComposeValue
  let target: String
  /// See `ComposeMount.source`.
  let source: String
  /// The path on this machine; nil for a named volume.
  let path: String?
  let isReadOnly: Bool

  /// Whether the path belongs to the checkout.
  var isOwn: Bool { source.first == "." }
  /// The label of its volume, unless another source has that.
  var usualLabel: String {
    let slug = (path == nil || isOwn ? source : source.lastComponent).slug
    return slug.isEmpty ? "data" : slug
  }

  /// Whether a running mount, which has this label, could be of this source. An absolute path is spelled as a relative
  /// one by the checkout that it lies in.
  func couldBe(_ mount: ComposeMount, label: String) -> Bool {
    guard mount.source.isEmpty else {
      return isOwn ? path == mount.source : mount.source.hasPrefix("./") && source.hasSuffix(mount.source.dropFirst())
    }
    let stems = [usualLabel, source.lastComponent.slug]
    let isNumbered = stems.contains { label.hasPrefix($0 + "-") && UInt(label.dropFirst($0.count + 1)) != nil }
    return stems.contains(label) || isNumbered || (path != nil && !isOwn && source.slug.hasSuffix("-" + label))
  }
}

/// Which sources are volumes, and which volume each one is. That depends neither on the order of the file, nor on what
/// this machine has at a path that is a volume already.
extension ComposeConverter {
  /// Sets `labels`, `mountEntries` and `writtenSources`.
  func chooseVolumes() {
    let entries = services.flatMap { service in
      volumeEntries(of: service).compactMap { mountEntry($0.value, at: $0.target, for: service) }
    }
    mountEntries = entries
    keepRunningVolumes(entries)
    writtenSources = Set(entries.filter(writesToSources).map(\.source))
    var new = entries.filter { labels[$0.source] == nil && wantsVolume($0) }
    // Who mounts a folder inside a volume wants to see that volume's files, and not this machine's.
    let sources = labels.keys + new.map(\.source)
    new += entries.filter { entry in
      guard let path = entry.path, case .folder = host.entry(path), !isSent(entry.source) else { return false }
      return labels[entry.source] == nil && sources.contains { entry.source.hasPrefix($0 + "/") }
    }
    let former = host.running?.sources ?? [:]
    var taken: Set<String> = takenLabels
    for entry in new.sorted(by: { $0.source < $1.source }) where labels[entry.source] == nil {
      let own = former.filter { $0.value == entry.source && !labels.values.contains($0.key) }.keys.min()
      let longer = entry.source.fields("/").suffix(2).joined(separator: "-").slug
      let wanted = taken.contains(entry.usualLabel) && !entry.isOwn && !longer.isEmpty ? longer : entry.usualLabel
      labels[entry.source] = taken.insert(own ?? wanted.unlike(taken)).memberAfterInsert
    }
  }

  private func isSent(_ source: String) -> Bool {
    host.running?.mounts.contains { $0.source == source && $0.label == nil } == true
  }

  private func isVolume(_ entry: ComposeMountEntry) -> Bool {
    host.running?.mounts.contains { $0.source == entry.source && $0.label != nil } == true
  }

  /// Those that a new volume must not get, because they stand for other data.
  var takenLabels: Set<String> {
    let foreign: [String] = (host.running?.foreignVolumes ?? []).filter { $0.hasPrefix(volumePrefix) }
    return Set(labels.values).union((host.running?.sources ?? [:]).keys)
      .union(foreign.map { String($0.trimmingPrefix(volumePrefix)) })
  }

  private func keepRunningVolumes(_ entries: [ComposeMountEntry]) {
    let mounts = (host.running?.mounts ?? []).filter { $0.label != nil }
    for mount in mounts where !mount.source.isEmpty {
      // The folder may also be mounted as a part of another.
      let isUsed = entries.contains { entry in
        entry.source == mount.source || (mount.source.isWithin(entry.source) && (wantsVolume(entry) || isVolume(entry)))
      }
      if isUsed, !labels.values.contains(mount.label ?? "") { labels[mount.source] = mount.label }
    }
    // A version may not know its sources, or spell one differently. Then the place of the mount tells, in the same
    // service or else in one that has been renamed.
    for isRenamed in [false, true] {
      for entry in entries where labels[entry.source] == nil {
        labels[entry.source] =
          mounts.first { mount in
            guard let label = mount.label, mount.target == entry.target, !labels.values.contains(label) else {
              return false
            }
            let isSame = isRenamed ? service(mount.service) == nil : mount.service == entry.service.name
            return isSame && entry.couldBe(mount, label: label)
          }?.label
      }
    }
  }

  /// Mounts the volumes of the folders inside a service's folders at their places, so that all see the same files.
  func mountNestedVolumes(of service: ComposeService) {
    // The mounts of the service are the last ones, and only a path has folders inside it.
    let own = mounts.reversed().prefix { $0.service == service.name }.reversed()
    for outer in Array(own) where outer.label != nil && outer.source.first.map("./~".contains) == true {
      for source in labels.keys.filter(outer.encloses).sorted() {
        let target = (outer.target + "/" + source.dropFirst(outer.source.count)).normalizedPath
        guard !mounts.contains(where: { $0.service == service.name && $0.target == target }) else { continue }
        guard !runsApart(source, from: outer, at: target) else {
          let text = "\(source) stays a volume apart from \(outer.source), where \(service.name) may have other files."
          note(text, at: service.value)
          continue
        }
        mount(source, at: target, outer.isReadOnly, for: service)
        // The engine has to make the mount point in the outer volume.
        guard let index = service.mounts.firstIndex(where: { $0.target == outer.target && $0.isReadOnly }) else {
          continue
        }
        service.mounts[index].isReadOnly = false
        service.mounts[index].volume.writers += service.writerCount
        note("\(outer.target) is writable, because \(source) is mounted in it.", at: service.value)
      }
    }
  }

  /// Whether both folders are volumes already, and the service writes to the outer one without seeing the inner one.
  private func runsApart(_ inner: String, from outer: ComposeMount, at target: String) -> Bool {
    let running = host.running?.mounts ?? []
    let own = running.filter { $0.service == outer.service }
    return running.contains { $0.label == labels[inner] } && !own.contains { $0.target == target }
      && own.contains { $0.label == outer.label && !$0.isReadOnly }
  }
}
