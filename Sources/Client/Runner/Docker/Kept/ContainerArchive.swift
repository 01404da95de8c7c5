import Base
import Client
import Descriptors
import Glibc
import HTTP
import Reactor

/// A path of a container, which the engine hands out as a tar archive.
struct ContainerArchive: Sendable {
  private let path: String
  private let target: String
  private let socket: String
  private let isMissing: Bool
  private let isFolder: Bool

  init(of path: String, in container: String, _ engine: DockerEngine) async throws {
    let address = { (path: String) in "/containers/\(container)/archive?path=\(path.percentEncoded())" }
    let found = try await engine.response("HEAD", address(path))
    guard found.isSuccessOrNotFound else { throw KeptMounts.failure("\(path) cannot be read") }
    self.path = path
    isMissing = found.failure != nil
    // The engine also answers "not found" for a container that is gone, or whose mounts it cannot set up.
    if isMissing, try await !engine.canOpen(container: container) {
      throw KeptMounts.failure("\(path) cannot be read, because the engine cannot open the container")
    }
    // With the dot, the engine follows a link to a folder, and refuses a file.
    isFolder = try await engine.response("HEAD", address(path + "/.")).failure == nil
    target = address(isFolder ? path + "/." : path)
    socket = engine.socket
  }

  /// Creates `place`, which no task may be able to reach, and blocks. A path that the container lacks becomes an empty
  /// folder. The relative paths in `skipped` are left out with all that is below them.
  func unpack(at place: String, without skipped: [String] = []) throws {
    let folder: String = isFolder || isMissing ? place : place + ".unpacked"
    guard unsafe mkdir(folder, 0o700) == 0, unsafe chmod(folder, 0o777) == 0 else {
      throw VolumeFailure(cannot: "create \(folder)")
    }
    if isMissing { return }
    let file: String = place + ".tar"
    defer { unsafe unlink(file) }
    try Self.download(target, from: socket, to: file)
    // The engines begin the names in different ways.
    let exclusions: [String] = skipped.flatMap { path in ["./", "/", ""].map { "--exclude=\($0)\(path)" } }
    let options: [String] = ["--numeric-owner", "--anchored", "--no-wildcards"] + exclusions
    try KeptVolume.run(["tar"] + options + ["-xpf", file, "-C", folder])
    guard !isFolder, unsafe rename("\(folder)/\(path.pathParts.last ?? "")", place) != 0 else { return }
    throw VolumeFailure(cannot: "unpack it")
  }

  /// Stores the engine's response in a file, and blocks.
  static func download(_ target: String, from socket: String, to file: String) throws {
    let output: Int32 = unsafe open(file, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard output >= 0 else { throw VolumeFailure(cannot: "create \(file)") }
    defer { close(output) }
    do throws(HTTPRequestFailure) {
      try BlockingEngine(socket: socket).sendRequest("GET", target) { Descriptor.writeAll($0, to: output) }
    } catch {
      throw VolumeFailure(error.text)
    }
  }
}
