import Base
import HTTP

extension APIMachine {
  /// Writes Nomad's access log lines for one answered request.
  ///
  /// - Parameter took: time from the request to its answer.
  public func log(_ request: HTTPRequest, _ response: HTTPResponse, took: Interval, into log: inout LogSink) {
    if response.status >= 400 {
      log.log(
        .debug, "http", "request failed",
        [
          "method": request.method.rawValue, "path": request.target,
          "error": String(decoding: response.body, as: UTF8.self), "code": "\(response.status)",
        ])
    }
    log.log(
      .debug, "http", "request complete",
      ["method": request.method.rawValue, "path": request.target, "duration": GoDuration.text(took)])
  }
}
