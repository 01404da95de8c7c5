import Base
import Descriptors
import Glibc
import HTTP

/// The engine's API for a thread or a process that has no loop.
struct BlockingEngine {
  private let socket: String
  private var prefix: String = ""

  /// Asks the engine for its version.
  init(socket: String) throws(HTTPRequestFailure) {
    self.socket = socket
    prefix = EngineVersion(answer: try response("GET", EngineVersion.probePath, .none)).prefix
  }

  /// Returns the answer's JSON. `sink` gets the body in parts instead, and returns false if it cannot take one.
  @discardableResult
  func sendRequest(_ method: String, _ path: String, _ body: JSONValue? = .none, sink: (([UInt8]) -> Bool)? = nil)
    throws(HTTPRequestFailure) -> JSONValue?
  {
    let response: HTTPResponse = try response(method, path, body, sink: sink)
    let answer: JSONValue? = EndpointRequest.json(response.body)
    guard response.status >= 400 else { return answer }
    throw HTTPRequestFailure(
      status: response.status, text: "Error response from daemon: \(answer?["message"]?.string ?? "")")
  }

  private func response(_ method: String, _ path: String, _ body: JSONValue?, sink: (([UInt8]) -> Bool)? = nil)
    throws(HTTPRequestFailure) -> HTTPResponse
  {
    let stream: Int32 = try send(method, path, body, headers: [HTTPHeader("Connection", "close")])
    defer { close(stream) }
    var parser: HTTPClient = HTTPClient(bodyBytesMax: sink == nil ? 256 << 20 : 1 << 60)
    while true {
      let chunk: [UInt8] = ContainerRelay.read(stream)
      var offset: Int = 0
      let response: HTTPResponse?
      do { response = chunk.isEmpty ? try parser.finish() : try parser.parse(chunk.bytes, from: &offset) } catch {
        throw HTTPRequestFailure(status: 0, text: "no valid response from the engine")
      }
      if let sink, let part: [UInt8] = response?.status == 200 ? response?.body : parser.takePartialBody(), !sink(part)
      {
        throw HTTPRequestFailure(status: 0, text: "its answer cannot be stored: \(TaskDirectory.reason)")
      }
      if let response { return response }
    }
  }

  /// Returns the connection, which the caller must close.
  func send(_ method: String, _ path: String, _ body: JSONValue?, headers: [HTTPHeader]) throws(HTTPRequestFailure)
    -> Int32
  {
    let stream = Glibc.socket(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    // Without a receive timeout, it would wait forever for an engine that hangs.
    var limit = timeval(tv_sec: Int(DockerEngine.limit.seconds), tv_usec: 0)
    unsafe setsockopt(stream, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    unsafe withUnsafeMutableBytes(of: &address.sun_path) { unsafe $0.copyBytes(from: socket.utf8.prefix($0.count - 1)) }
    let code = unsafe withUnsafePointer(to: &address) {
      unsafe connect(
        stream, UnsafeRawPointer($0).assumingMemoryBound(to: sockaddr.self), socklen_t(MemoryLayout<sockaddr_un>.size))
    }
    let request = HTTPClient.request(
      method, prefix + path, host: "docker", headers: headers + [HTTPHeader("Content-Type", "application/json")],
      body: body?.serialized ?? [])
    guard code == 0, Descriptor.writeAll(request, to: stream) else {
      defer { close(stream) }
      throw HTTPRequestFailure(status: 0, text: "\(socket): \(TaskDirectory.reason)")
    }
    return stream
  }
}
