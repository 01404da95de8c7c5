import Base
import Client
import HTTP
import Reactor
import Workload

/// The container that owns the network namespace of a group, because the engine lets containers join only a namespace
/// that another container owns.
struct PauseContainer {
  struct Running: Sendable {
    let id: String
    let hostname: String
    let namespace: String
  }

  typealias Completion = (Result<Running, HTTPRequestFailure>) -> Void

  private let allocation: AllocationID
  private let engine: DockerEngine
  /// The file that holds the ID of the image that this agent has imported. The image's name cannot be trusted, because
  /// any job can `load` an image of that name.
  private let imageRecord: String
  private let allocations: String

  /// The label that has the agent's directory of allocations. Other agents may share the engine, and this container has
  /// no mount that would show which agent owns it.
  static let ownerLabel = "nomadd.alloc_dir"

  init(_ allocation: AllocationID, _ engine: DockerEngine, _ settings: RunnerSettings) {
    imageRecord = settings.records + "/pause-image"
    allocations = settings.allocations
    self.allocation = allocation
    self.engine = engine
  }

  static func name(_ allocation: AllocationID) -> String { "nomad_init_\(allocation)" }

  private var name: String { Self.name(allocation) }

  /// Finds the container, or starts a new one.
  func run(hostname: String, completion: @escaping Completion) {
    inspect { result in
      guard case .failure(let failure) = result, !failure.isUnanswered else { return completion(result) }
      remove { isGone in
        // Podman 4.3.1 and 5.8.2 refuse to remove a container that others have joined. Starting it again gives it a new
        // namespace too.
        guard isGone else { return start(completion) }
        guard let image = FileBytes.read(imageRecord).flatMap(PauseImage.id) else {
          return importImage(hostname: hostname, completion)
        }
        create(from: image, hostname: hostname, mayImport: true, completion)
      }
    }
  }

  func remove(completion: @escaping (_ isGone: Bool) -> Void) {
    // Success and 404 both mean that the container is gone.
    engine.remove(container: name) { completion(($0.failure?.status ?? 404) == 404) }
  }

  private func importImage(hostname: String, _ completion: @escaping Completion) {
    let path = "/images/create?fromSrc=-&repo=\(PauseImage.name.percentEncoded())"
    engine.sendRequest("POST", path, archive: PauseImage.archive) { result in
      switch result {
      case .failure(let failure): completion(.failure(failure))
      case .success(let response):
        let lines = response.body.split(separator: 0x0A).compactMap { EndpointRequest.json(Array($0)) }
        guard let image = lines.compactMap({ $0["status"]?.string.flatMap(PauseImage.id) }).last else {
          let reason = lines.compactMap { $0["error"]?.string }.first ?? "the engine did not report its ID"
          return completion(
            .failure(HTTPRequestFailure(status: 409, text: "cannot import \(PauseImage.name): \(reason)")))
        }
        // If this fails, the image is imported again for the next network.
        _ = FileBytes.truncateAndWrite(imageRecord, with: Array(image.utf8))
        create(from: image, hostname: hostname, mayImport: false, completion)
      }
    }
  }

  private func create(from image: String, hostname: String, mayImport: Bool, _ completion: @escaping Completion) {
    // The response's headers name the engine.
    engine.sendRequest("GET", "/_ping") { result in
      if let failure = result.failure { return completion(.failure(failure)) }
      let body = createBody(from: image, hostname: hostname, allowsPing: result.engine?.allowsPing ?? true)
      engine.sendRequest("POST", "/containers/create?name=\(name)", body) { result in
        if result.failure?.status == 404, mayImport {
          importImage(hostname: hostname, completion)
        } else if let failure = result.failure {
          completion(.failure(failure))
        } else {
          start(completion)
        }
      }
    }
  }

  /// The body of `POST /containers/create`.
  private func createBody(from image: String, hostname: String, allowsPing: Bool) -> JSONValue {
    var sysctls: NameMap<String> = [ContainerRequest.lowestPortSysctl: "0"]
    if !allowsPing, PingSysctl.isSupportedByPodman(at: engine.socket) {
      sysctls[PingSysctl.name] = PingSysctl.allGroups
    }
    return [
      "Image": .string(image), "Cmd": ["/pause"], "Hostname": .string(hostname), "StopSignal": "SIGKILL",
      "Labels": [ContainerRequest.label: .string("\(allocation)"), Self.ownerLabel: .string(allocations)],
      "HostConfig": ["NetworkMode": "none", "CapDrop": ["ALL"], "Sysctls": .object(SparseJSONObject.object(sysctls))],
    ]
  }

  private func start(_ completion: @escaping Completion) {
    engine.sendRequest("POST", "/containers/\(name)/start") {
      if let failure = $0.failure { completion(.failure(failure)) } else { inspect(completion) }
    }
  }

  private func inspect(_ completion: @escaping Completion) {
    engine.sendRequest("GET", "/containers/\(name)/json") { result in
      guard let state = result.json, state["State"]?["Running"]?.bool == true, let id = state["Id"]?.string else {
        return completion(.failure(result.failure ?? HTTPRequestFailure(status: 409, text: "\(name) has ended")))
      }
      // The engine may be in a different mount or PID namespace than the agent.
      var namespace = state["NetworkSettings"]?["SandboxKey"]?.string ?? ""
      let process = "/proc/\(state["State"]?["Pid"]?.integer ?? 0)"
      if FileBytes.read(process + "/cgroup")?.contains(id) == true { namespace = process + "/ns/net" }
      guard NetworkNamespace.exists(namespace) else {
        return completion(
          .failure(HTTPRequestFailure(status: 409, text: "the agent cannot see the namespace of \(name)")))
      }
      completion(.success(Running(id: id, hostname: state["Config"]?["Hostname"]?.string ?? "", namespace: namespace)))
    }
  }
}

/// An image with one program, which sleeps. It is built here, so that bridge networks need no registry.
enum PauseImage {
  static let name = "localhost/nomadd-pause:1"

  /// `sha256:` and 64 digits; nil unless the text is an image's ID, with or without that prefix.
  static func id(_ text: String) -> String? {
    let digits = text.trimmingPrefix("sha256:")
    return digits.utf8.count == 64 && digits.allSatisfy(\.isHexDigit) ? "sha256:" + digits : nil
  }

  #if arch(arm64)
    private static let elfMachine = 183
    /// `mov x0...x3, #0; mov x8, #73 (ppoll); svc #0; b start`
    private static let code = [
      0xD280_0000, 0xD280_0001, 0xD280_0002, 0xD280_0003, 0xD280_0928, 0xD400_0001, 0x17FF_FFFA,
    ]
    .flatMap { littleEndian($0, 4) }
  #else
    private static let elfMachine = 62
    /// `mov eax, 34 (pause); syscall; jmp start`
    private static let code: [UInt8] = [0xB8, 34, 0, 0, 0, 0x0F, 0x05, 0xEB, 0xF7]
  #endif

  /// An ELF executable with one segment, which is the whole file.
  private static var program: [UInt8] {
    let base = 0x40_0000
    let headerBytes = 64
    let segmentBytes = 56
    let start = headerBytes + segmentBytes
    let size = start + code.count
    let fields: [(value: Int, bytes: Int)] = [
      // The ELF header: padding, type, machine, version, entry point, table offsets, flags, sizes and counts.
      (0, 8), (2, 2), (elfMachine, 2), (1, 4), (base + start, 8), (headerBytes, 8), (0, 8), (0, 4), (headerBytes, 2),
      (segmentBytes, 2), (1, 2), (0, 6),
      // The program header: `PT_LOAD`, readable and executable, offset, addresses, sizes, alignment.
      (1, 4), (5, 4), (0, 8), (base, 8), (base, 8), (size, 8), (size, 8), (0x1_0000, 8),
    ]
    let magic: [UInt8] = [0x7F, 0x45, 0x4C, 0x46, 2, 1, 1, 0]
    return magic + fields.flatMap { littleEndian($0.value, $0.bytes) } + code
  }

  /// In the tar format: a block for the header, one for the file, and two that mark the end.
  static var archive: [UInt8] {
    var bytes = [UInt8](repeating: 0, count: 4 * 512)
    func put(_ content: some Collection<UInt8>, at offset: Int) {
      bytes.replaceSubrange(offset..<(offset + content.count), with: content)
    }
    let checksum = 148
    // The header's name, mode, size and checksum. The checksum is computed with spaces in its own field.
    for (offset, text) in [(0, "pause"), (100, "755"), (124, String(program.count, radix: 8)), (checksum, "        ")] {
      put(text.utf8, at: offset)
    }
    put(String(bytes.reduce(0) { $0 + Int($1) }, radix: 8).utf8, at: checksum)
    put(program, at: 512)
    return bytes
  }

  private static func littleEndian(_ value: Int, _ count: Int) -> [UInt8] {
    (0..<count).map { UInt8(truncatingIfNeeded: value >> ($0 * 8)) }
  }
}
