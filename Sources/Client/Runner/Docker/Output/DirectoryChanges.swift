import Base
import Glibc
import Reactor

/// Reports when something is written or renamed in a directory. All watches share one inotify instance, because the
/// kernel allows each user only a few.
final class DirectoryChanges {
  private let loop: Loop
  private var descriptor: Int32 = -1
  private var events: PipeEndpoint?
  private var waiters: [Int32: () -> Void] = [:]

  /// The size of `struct inotify_event` without the name. Its first field is the watch, its last the name's length.
  private static let eventBytes = 16

  init(on loop: Loop) { self.loop = loop }

  /// Calls `changed` once. Returns the watch, or nil if it cannot be created. A directory can have one watch at a time.
  func awaitChange(in directory: String, then changed: @escaping () -> Void) -> Int32? {
    watch(directory, for: IN_MODIFY | IN_CREATE | IN_MOVED_TO, then: changed)
  }

  /// The same for a file that a writer closes.
  func awaitClose(of file: String, then closed: @escaping () -> Void) -> Int32? {
    watch(file, for: IN_CLOSE_WRITE, then: closed)
  }

  private func watch(_ path: String, for kinds: Int32, then changed: @escaping () -> Void) -> Int32? {
    if events == nil { open() }
    let watch = unsafe inotify_add_watch(descriptor, path, UInt32(kinds) | UInt32(IN_ONESHOT))
    guard watch >= 0 else { return nil }
    waiters[watch] = changed
    return watch
  }

  func cancel(_ watch: Int32) {
    if waiters.removeValue(forKey: watch) != nil { inotify_rm_watch(descriptor, watch) }
  }

  /// No callback follows.
  func close() {
    events?.close()
    events = nil
    descriptor = -1
    waiters = [:]
  }

  private func open() {
    descriptor = inotify_init1(O_NONBLOCK | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    events = PipeEndpoint(on: loop) { [weak self] in
      self?.take($0)
    } ended: { [weak self] _ in
      guard let self else { return }
      let all = waiters.values
      close()
      for changed in all { changed() }
    }
    if events?.adopt(descriptor) != true { close() }
  }

  /// The kernel returns whole events, in the byte order of the host, which is little-endian wherever nomadd runs.
  private func take(_ bytes: [UInt8]) {
    var offset = 0
    while offset + Self.eventBytes <= bytes.count {
      let watch = Int32(bitPattern: bytes.bytes.uint32(at: offset).byteSwapped)
      offset += Self.eventBytes + Int(bytes.bytes.uint32(at: offset + 12).byteSwapped)
      // A watch of -1 means that the queue overflowed and events were dropped.
      for each in watch == -1 ? Array(waiters.keys) : [watch] { waiters.removeValue(forKey: each)?() }
    }
  }
}
