import Base

/// Stands between a conversion and the machine, so that no path leaves the application's folder unnoticed. For an
/// archive nothing outside exists, and for a folder each file from outside is listed.
final class ComposeFence {
  private let machine: ComposeHost
  private let root: String
  /// See `ComposeConversion.outsideFiles`.
  private(set) var outsideFiles: Set<String> = []
  /// The paths outside an archive that were asked for.
  private(set) var unseen: Set<String> = []
  /// The first link that was found to lead out of an archive.
  private var escape: String?

  private init(_ machine: ComposeHost) {
    self.machine = machine
    root = machine.resolve(machine.archive ?? machine.directory)
  }

  /// Runs `work` behind a fence. A link that leaves an archive is the error, whatever has followed from it.
  static func around<Result>(_ machine: ComposeHost, _ work: (ComposeFence) throws -> Result) throws -> Result {
    let fence = ComposeFence(machine)
    let result = Swift.Result { try work(fence) }
    if let link = fence.escape { try fence.admit(link, at: nil) }
    return try result.get()
  }

  var host: ComposeHost {
    var host = machine
    host.entry = { self.isHidden($0) ? .missing : self.machine.entry($0) }
    host.read = { path in
      guard !self.isHidden(path), let bytes = self.machine.read(path) else { return nil }
      if let outside = self.outside(path) { self.outsideFiles.insert(outside) }
      return bytes
    }
    return host
  }

  /// Call it for a path that is required, or that another program will read.
  func admit(_ path: String, at place: ComposePlace?) throws {
    guard let outside = outside(path) else { return }
    guard machine.archive == nil else {
      throw ComposeError(
        "\(machine.relative(path)) leads out of the archive, which may read only itself. Put the file into it.",
        at: place)
    }
    if machine.entry(path) != .missing { outsideFiles.insert(outside) }
  }

  /// Where the path really leads; nil if that is inside.
  private func outside(_ path: String) -> String? {
    let real = machine.resolve(path)
    return root == "/" || real.isWithin(root) ? nil : real
  }

  private func isHidden(_ path: String) -> Bool {
    guard let archive = machine.archive, outside(path) != nil else { return false }
    if path.isWithin(archive) { escape = escape ?? path } else { unseen.insert(path) }
    return true
  }
}
