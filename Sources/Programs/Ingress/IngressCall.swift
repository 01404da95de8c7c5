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

  /// Repeats `isDone`, at first quickly, until it is true or the pauses add up to so many seconds.
  func poll(seconds: Int, until isDone: () throws -> Bool) rethrows {
    var waited = 0
    while try !isDone(), waited < seconds * 1000 {
      let milliseconds = min(max(waited / 8, 40), 1000)
      pause(milliseconds: milliseconds)
      waited += milliseconds
    }
  }
}
