import Base
import Glibc

/// The folder `replaced-TIME` of a volume, for a service's files that have to give way. It is made when it is needed.
final class SetAside {
  private let volume: KeptVolume
  private let name: String
  /// The paths of the files, from the top of their tree.
  private var paths: [String] = []

  init(in volume: KeptVolume, at time: WallTime) {
    self.volume = volume
    name = "replaced-\(time.unixSeconds)"
  }

  /// `path` is that of `folder` in its tree's manifest.
  func take(_ file: String, from folder: TreeFolder, at path: String) throws {
    let parts: [String] = path.split(separator: "/").dropFirst().map(String.init)
    var place: TreeFolder = try TreeFolder(trusted: volume.directory)
    for part in [name] + parts {
      try place.makeFolder(part)
      guard let inner: TreeFolder = try place.folder(part) else { throw VolumeFailure("cannot set \(file) aside") }
      place = inner
    }
    var free: String = file
    while try place.status(free) != nil { free += "~" }
    try folder.move(file, to: place, as: free)
    paths.append((parts + [file]).joined(separator: "/"))
  }

  /// For a task event; nil if nothing has been set aside.
  var remark: String? {
    guard let first: String = paths.first else { return nil }
    let others: String = paths.count > 1 ? " and \(paths.count - 1) more" : ""
    return "The service has changed \(first)\(others), and so has a release or another instance. The former content "
      + "is now in \(volume.path(of: name))"
  }
}
