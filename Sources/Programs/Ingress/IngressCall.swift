import APIClient
import Base

/// What the ingress needs from the command that runs it.
package protocol IngressCall {
  /// Returns the value of an environment variable.
  var environment: (String) -> String? { get }
  var transport: Transport { get }
  var wallTime: WallTime { get }

  func pause(milliseconds: Int)
  /// Returns random bytes that are fit for a secret.
  func secretBytes(_ count: Int) -> [UInt8]
  func printResult(_ line: String)
  func printError(_ line: String)
  /// Prints the servers' warnings about a job, if there are any.
  func printJobWarnings(_ text: String)
}

extension IngressCall {
  var unixSeconds: Int64 { wallTime.unixSeconds }
}
