import Base
import Workload

/// A mount of a build's sources, such as `.:/app`, to which some service may write. With Compose, that is one folder of
/// the checkout. Here it is one volume, which the clients fill from the images.
struct ComposeSources {
  /// A service's mount of a source.
  private struct SourceUser {
    let service: ComposeService
    let target: String
    let isReadOnly: Bool
    let isInImage: Bool

    var ownFolders: [String] {
      service.kept.filter { $0.isOwn && $0.entry.path.hasPrefix(target + "/") }.map(\.entry.path).sorted()
    }
    /// Mounts that are equal in this get the same files from their images.
    var content: [String] { [service.image, target] + ownFolders }
  }

  let converter: ComposeConverter

  /// Call it once the builds are chosen, because services that are built alike share an image.
  func keep() {
    for source in converter.writtenSources.sorted() {
      let users: [SourceUser] = converter.services.flatMap { service in
        service.sourceMounts.filter { $0.source == source }.map {
          SourceUser(service: service, target: $0.target, isReadOnly: $0.isReadOnly, isInImage: $0.isInImage)
        }
      }
      let builders: [SourceUser] = users.filter(\.isInImage)
      let isUniform: Bool = !builders.isEmpty && Set(users.map(\.content)).count == 1
      for user in users {
        let fills: Bool = builders.contains { $0.service.image == user.service.image && $0.target == user.target }
        keep(source, for: user, as: isUniform ? .sources : fills ? .mixed : .guest)
        if !fills { startAfterOne(of: builders.map(\.service), user.service) }
      }
    }
  }

  private func keep(_ source: String, for user: SourceUser, as kind: KeptPath.Kind) {
    let service: ComposeService = user.service
    let label: String = (source.lastComponent + "-sources").slug
    let volume: ComposeVolume = converter.keptVolume("sources:" + source, label: label, for: service)
    // Whether a release has a canary depends on the data, and another mode of access would replace the instances.
    volume.writers = 2
    converter.keepTree(volume, at: user.target, as: kind, isReadOnly: user.isReadOnly, for: service)
  }

  /// A tree is empty until a service whose image has the files has started.
  private func startAfterOne(of builders: [ComposeService], _ guest: ComposeService) {
    guard Set(builders.map(\.name)).isDisjoint(with: allAwaited(by: guest)) else { return }
    let first: ComposeService? = builders.first {
      $0 !== guest && $0.count > 0 && !allAwaited(by: $0).contains(guest.name)
    }
    if let first { guest.awaited[first.name] = first.isStep ? .completed : .started }
  }

  private func allAwaited(by service: ComposeService) -> Set<String> {
    var found: Set<String> = []
    var open: [String] = Array(service.awaited.keys)
    while let name: String = open.popLast() {
      if found.insert(name).inserted { open += converter.service(name)?.awaited.map(\.key) ?? [] }
    }
    return found
  }
}

extension ComposeService {
  /// The trees that a canary of it would write to, or whose files it would change.
  var overlappingTrees: [KeptPath] {
    kept.map(\.entry).filter { tree in
      let isSent: Bool = mountedFiles.contains { $0.path == tree.path }
      return tree.isTree && !(tree.isReadOnly && (tree.kind == .guest || isSent))
    }
  }

  /// Whether a canary would change the files under the running instances, or share their data.
  var sharesTreeWithCanary: Bool { overlappingTrees.contains { $0.kind == .mixed || sourceState != nil } }
}
