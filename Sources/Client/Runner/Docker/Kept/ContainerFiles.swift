import Base
import Client
import Glibc
import HTTP
import Reactor
import Workload

/// Gives the container of a restarted service what its predecessor has written outside its mounts, since
/// `docker compose restart` keeps that. Deletions are not repeated.
struct ContainerFiles {
  private let former: KeptMounts.FormerContainer
  private let engine: DockerEngine
  private let warn: (String) -> Void

  /// Nil unless the task continues this container in a restart.
  init?(
    of former: KeptMounts.FormerContainer?, for task: TaskSpecification, image: String, _ engine: DockerEngine,
    warn: @escaping (String) -> Void
  ) {
    guard let former, task.service?.isRestart == true, former.predecessor.id != task.id.allocation,
      former.description["Image"]?.string?.trimmingPrefix("sha256:") == image.trimmingPrefix("sha256:")
    else { return nil }
    self.former = former
    self.engine = engine
    self.warn = warn
  }

  /// Returns `made`, the answer to the container's creation, or else the failure. `folder` takes a temporary file.
  func copy(to container: String, after made: Result<HTTPResponse, HTTPRequestFailure>, through folder: String)
    async throws -> Result<HTTPResponse, HTTPRequestFailure>
  {
    guard made.failure == nil else { return made }
    let listed = try await engine.response("GET", "/containers/\(former.id)/changes")
    guard listed.failure == nil else { return listed }
    let all: [String] = paths(among: listed.json?.array ?? [])
    if let first = all.first, try await !engine.canOpen(container: former.id) {
      warn(
        "The engine cannot copy the former container's own files, such as \(first), so this one starts without them.")
      return made
    }
    for path in all {
      let source = "/containers/\(former.id)/archive?path=\(path.percentEncoded())"
      // A running service may have deleted it since.
      if try await engine.response("HEAD", source).failure?.status == 404 { continue }
      let archive: OpenedFile
      do {
        archive = try await engine.loop.work(in: .bulk) { [socket = engine.socket, file = folder + ".own.tar"] in
          defer { unsafe unlink(file) }
          try ContainerArchive.download(source, from: socket, to: file)
          guard let opened = OpenedFile(onHost: file)?.readable() else { throw VolumeFailure(cannot: "read \(file)") }
          return opened
        }
      } catch let failure as VolumeFailure {
        return .failure(HTTPRequestFailure(status: 500, text: "cannot take over \(path): \(failure)"))
      }
      let parent = "/" + path.pathParts.dropLast().joined(separator: "/")
      let target = "/containers/\(container)/archive?path=\(parent.percentEncoded())"
      let sent = try await callback {
        engine.upload([UploadPart(file: archive)], to: target, method: "PUT", completion: $0).cancel
      }
      guard sent.failure == nil else { return sent }
    }
    return made
  }

  /// The changed files, and the topmost of the added folders that have nothing to leave out.
  private func paths(among changes: [JSONValue]) -> [String] {
    // The engine numbers the kinds: changed, added and deleted.
    let kinds = Dictionary(changes.map { ($0["Path"]?.string ?? "", $0["Kind"]?.integer ?? 0) }) { $1 }
    let mounts = (former.description["Mounts"]?.array ?? []).compactMap { $0["Destination"]?.string }
    // A process that still runs has not removed the files that say so, and they would keep its successor from starting.
    let isRunning = former.description["State"]?["Running"]?.bool == true
    let skipped = Set(mounts + kinds.keys.filter { isRunning && ($0.hasSuffix(".pid") || $0.hasSuffix(".sock")) })
    func folders(above path: String) -> [String] {
      let parts = path.pathParts
      return parts.indices.dropFirst().map { "/" + parts[..<$0].joined(separator: "/") }
    }
    let partial = Set(skipped.flatMap(folders))
    let parents = Set(kinds.keys.compactMap { folders(above: $0).last })
    func isWhole(_ path: String) -> Bool {
      !skipped.contains(path) && !partial.contains(path)
        && (kinds[path] == 1 || (kinds[path] == 0 && !parents.contains(path)))
    }
    return kinds.keys.filter { isWhole($0) && !folders(above: $0).contains { isWhole($0) || skipped.contains($0) } }
      .sorted()
  }
}
