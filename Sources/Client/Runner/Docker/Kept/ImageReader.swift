import Base
import Client
import HTTP
import Reactor

/// Makes a container that never starts, because the engine hands out an image's files only from a container.
struct ImageReader {
  /// Gives the container its name.
  let id: TaskID
  let allocations: String
  let engine: DockerEngine

  /// Calls `body` with the container's name. The folders in `hidden` are empty there, which saves reading them.
  func open<Value>(
    _ image: String, hiding hidden: [String] = [], mounts: [JSONValue] = [], _ body: (String) async throws -> Value
  ) async throws -> Value {
    let name: String = ContainerRequest.name(id).percentEncoded()
    let covers: [JSONValue] = hidden.map {
      ["Type": "volume", "Target": .string($0), "VolumeOptions": ["NoCopy": true]]
    }
    // The label and the bind let `DockerGarbageCollector` find it if this is cancelled, or the agent dies.
    let request: JSONValue = [
      "Image": .string(image), "Entrypoint": ["none"],
      "Labels": .object([ContainerRequest.label: .string("\(id.allocation)")]),
      "HostConfig": [
        "NetworkMode": "none", "Binds": [.string("\(allocations)/\(id.allocation)/alloc:/alloc:ro")],
        "Mounts": .array(covers + mounts),
      ],
    ]
    try await remove(name)
    let made = try await callback {
      engine.sendRequest("POST", "/containers/create?name=\(name)", request, completion: $0).cancel
    }
    if let failure = made.failure { throw KeptMounts.failure("the image cannot be read: \(failure.text)") }
    do {
      let value: Value = try await body(name)
      try await remove(name)
      return value
    } catch {
      try await remove(name)
      throw error
    }
  }

  /// Calls `body` with a container that has the files and the engine's volumes of a former one. That is a copy if the
  /// engine cannot open the original.
  func open<Value>(_ former: KeptMounts.FormerContainer, _ body: (String) async throws -> Value) async throws -> Value {
    guard try await !engine.canOpen(container: former.id) else { return try await body(former.id) }
    let made = try await engine.response("POST", "/commit?container=\(former.id)")
    guard made.failure == nil, let image = made.json?["Id"]?.string else {
      throw KeptMounts.failure("the former container cannot be read: \(made.failure?.text ?? "no image")")
    }
    let volumes: [JSONValue] = (former.description["Mounts"]?.array ?? []).filter { $0["Type"] == "volume" }.map {
      [
        "Type": "volume", "Source": $0["Name"] ?? "", "Target": $0["Destination"] ?? "",
        "VolumeOptions": ["NoCopy": true],
      ]
    }
    let result: Result<Value, any Error>
    do { result = .success(try await open(image, mounts: volumes, body)) } catch { result = .failure(error) }
    _ = try await engine.response("DELETE", "/images/\(image)?noprune=true")
    return try result.get()
  }

  private func remove(_ name: String) async throws {
    _ = try await callback { engine.remove(container: name, completion: $0).cancel }
  }
}

extension DockerEngine {
  /// Whether files can be copied from and to it. Newer engines fail if it has a mount inside a read-only one.
  func canOpen(container: String) async throws -> Bool {
    try await response("HEAD", "/containers/\(container)/archive?path=/").failure == nil
  }
}
