import Base
import Compose
import HTTP

/// The answers about mounts that a deploy asks for only once. Paths are spelled like `ComposeMount.source`.
struct MountChoices: Equatable {
  /// The sources that are sent with their folders of data, after `-copy`.
  var copied: Set<String> = []
  /// The files and sources of which the service's version stays, after `-keep`. They are no longer sent.
  var kept: Set<String> = []
  /// The names of the losses that have been accepted for good.
  var accepted: Set<String> = []

  /// With the options of a deploy. `-lose` takes back a `-keep`.
  func adding(copy: [String], keep: [String], lose: [String], _ running: RunningApplication) throws -> MountChoices {
    func source(of name: String) -> String? {
      let named = running.mounts.filter { !$0.bundles.isEmpty || !$0.files.isEmpty }
        .filter { (name + "/").hasPrefix("\($0.service):\($0.target)/") }.max { $0.target.count < $1.target.count }
      return named.map { $0.source + name.dropFirst($0.service.count + 1 + $0.target.count) }
    }
    var result = self
    result.copied.formUnion(copy.filter { "./~".contains($0.prefix(1)) }.map(Self.source))
    result.kept.subtract(lose.compactMap(source(of:)))
    for name in keep {
      guard let path = source(of: name) else {
        throw ClientError(
          text: "-keep takes SERVICE:PATH for a mounted file or folder that runs, and not \(name.quoted)")
      }
      result.kept.insert(path)
    }
    return result
  }

  private static func source(typedAs path: String) -> String {
    path.first == "." ? "./" + path.normalizedPath : path.normalizedPath
  }
}
