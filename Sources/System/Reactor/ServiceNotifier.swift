import Base
import CSystem
import Glibc

/// Reports the state of the service to systemd (sd_notify(3)) and feeds its watchdog. Every call sends one datagram
/// without waiting. Outside of systemd there is no notifier.
public struct ServiceNotifier: Sendable {
  /// A message did not reach the service manager: a negative errno. Log it, but carry on.
  public struct Failure: Error, Hashable, Sendable, CustomStringConvertible {
    /// A negative errno.
    public let code: Int32
    public var description: String { "cannot notify the service manager: \(systemErrorText(code))" }
  }

  /// A path, or `@name` for an abstract socket.
  let socket: String
  /// How often to feed the watchdog: half of its timeout. `nil` if it is off.
  public let watchdogInterval: Interval?
  /// When to call `handleTimeout`.
  public private(set) var deadline: Instant?

  /// `nil` unless `NOTIFY_SOCKET` names a Unix socket. A watchdog for another process (`WATCHDOG_PID`) is ignored.
  public init?(environment: [String: String], processID: Int32 = getpid(), at now: Instant) {
    guard let socket = environment["NOTIFY_SOCKET"], socket.hasPrefix("/") || socket.hasPrefix("@"),
      socket.utf8.count > 1
    else { return nil }
    self.socket = socket
    let isForUs = environment["WATCHDOG_PID"].map { $0 == String(processID) } ?? true
    if isForUs, let text = environment["WATCHDOG_USEC"], let microseconds = Int64(text), microseconds > 0 {
      watchdogInterval = Interval.microseconds(microseconds) / 2
      deadline = now
    } else {
      watchdogInterval = nil
      deadline = nil
    }
  }

  /// The service is ready; `status` is one line for `systemctl status`.
  public func ready(status: String) throws(Failure) { try send("READY=1\nSTATUS=\(Self.line(status))") }
  /// Sets the line that `systemctl status` shows. Throws if the datagram cannot be sent.
  public func status(_ status: String) throws(Failure) { try send("STATUS=\(Self.line(status))") }
  /// Reports that the shutdown has begun, with a status line. Throws if the datagram cannot be sent.
  public func stopping(status: String) throws(Failure) { try send("STOPPING=1\nSTATUS=\(Self.line(status))") }
  /// Asks for more time to start or stop than the unit allows, counted from now.
  public func extendTimeout(_ interval: Interval) throws(Failure) {
    try send("EXTEND_TIMEOUT_USEC=\(max(0, interval.nanoseconds) / 1000)")
  }

  /// Feeds the watchdog when that is due. Call it from the loop that does the work, so that the watchdog notices if the
  /// loop hangs.
  public mutating func handleTimeout(at now: Instant) throws(Failure) {
    guard let due = deadline, now >= due, let watchdogInterval else { return }
    deadline = now + watchdogInterval
    try send("WATCHDOG=1")
  }

  /// A line feed would start another assignment.
  private static func line(_ text: String) -> String {
    String(text.map { $0.isNewline ? " " : $0 })
  }

  private func send(_ message: String) throws(Failure) {
    var name = socket
    var text = message
    let code = name.withUTF8 { name in
      unsafe name.withMemoryRebound(to: CChar.self) { name in
        text.withUTF8 { unsafe csystem_send_to_unix(name.baseAddress, name.count, $0.baseAddress, $0.count) }
      }
    }
    guard code == 0 else { throw Failure(code: code) }
  }
}
