import Base
import Glibc

/// Reads a server's processor time and memory from its Prometheus metrics.
final class UsageMeter {
  private let endpoint: APIEndpoint
  private let loop: BenchLoop
  private var last: (seconds: Double, at: Instant)?
  private var spentSeconds = 0.0
  private var observed = Interval.zero
  private var residentBytes = 0.0
  private(set) var isReading = false

  init(_ endpoint: APIEndpoint, on loop: BenchLoop) {
    self.endpoint = endpoint
    self.loop = loop
  }

  /// Nil without two readings.
  var usage: StageReport.Usage? {
    guard let name = endpoint.api.server, observed > .zero else { return nil }
    return StageReport.Usage(name: name, cores: spentSeconds / observed.seconds, residentBytes: residentBytes)
  }

  func read() {
    guard !isReading, !endpoint.isLost else { return }
    isReading = true
    endpoint.send(.init("/v1/metrics?format=prometheus")) { [self] result in
      isReading = false
      // The report says so if servers have no metrics.
      guard case .success(let text) = result, let seconds = Self.value("process_cpu_seconds_total", in: text) else {
        return
      }
      residentBytes = max(residentBytes, Self.value("process_resident_memory_bytes", in: text) ?? 0)
      // A restarted server counts from zero.
      if let last, seconds >= last.seconds {
        spentSeconds += seconds - last.seconds
        observed = observed + (loop.now - last.at)
      }
      last = (seconds, loop.now)
    }
  }

  /// The metrics of thousands of jobs are megabytes, which must not hold up the requests that are due.
  private static func value(_ name: String, in text: [UInt8]) -> Double? {
    let key = "\n\(name) "
    let value = unsafe String(decoding: text, as: UTF8.self).withCString { all in
      unsafe strstr(all, key).map { unsafe strtod($0 + key.utf8.count, nil) }
    }
    return value.flatMap { (0..<1e15).contains($0) ? $0 : nil }
  }
}
