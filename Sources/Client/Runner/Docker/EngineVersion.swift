import HTTP
import Synchronization

/// The version in which an engine's API is called. Docker has deprecated paths without one, and leaves fields out of
/// its newer versions.
struct EngineVersion: Sendable {
  /// What each path begins with. It is empty for Podman, whose handlers were tested only without.
  let prefix: String
  /// The engine's own newest version, by which its replacement is noticed.
  private let newest: String?

  /// That of Docker 28.5.
  private static let tested: String = "/v1.51"
  /// An engine refuses this if it is too old or too new for `tested`. It names its own version in either case.
  static let probePath: String = tested + "/_ping"
  /// By socket, for all of this process.
  static let known: Mutex<[String: EngineVersion]> = Mutex([:])

  /// `answer` is that to `probePath`, with any status.
  init(answer: HTTPResponse) {
    newest = answer.headers.first(named: "api-version")
    guard let newest, newest.allSatisfy("0123456789.".contains),
      answer.headers.first(named: DockerEngine.podmanHeader) == nil
    else {
      prefix = ""
      return
    }
    prefix = answer.status == 400 ? "/v" + newest : Self.tested
  }

  /// Whether the engine that has given this result may be another one by now.
  func isOutdated(by result: Result<HTTPResponse, HTTPRequestFailure>) -> Bool {
    switch result {
    case .success(let response): response.headers.first(named: "api-version").map { $0 != newest } ?? false
    case .failure(let failure): failure.isUnanswered || failure.engineCode == .unsupportedVersion
    }
  }
}
