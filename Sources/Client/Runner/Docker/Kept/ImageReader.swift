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
  func open<Value>(_ image: String, hiding hidden: [String] = [], _ body: (String) async throws -> Value) async throws
    -> Value
  {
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
        "Mounts": .array(covers),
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

  private func remove(_ name: String) async throws {
    _ = try await callback { engine.remove(container: name, completion: $0).cancel }
  }
}
