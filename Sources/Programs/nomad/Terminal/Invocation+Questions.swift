import Base

/// The one rule for questions. A command of nomadd's own needs an answer or `-yes`, and the end of the input is a
/// refusal. A command that Nomad has too must not stop Nomad's scripts, so it asks only if it `expectsAnswer`.
extension Invocation {
  /// Whether a person is at the terminal, or a script has sent a no.
  var expectsAnswer: Bool { console.isInputTerminal || console.hasNoWaiting() }

  /// Returns the answer; nil at the end of the input. The question goes to standard error, so that it is seen while the
  /// output is piped.
  func ask(_ question: String) -> String? {
    console.print(bytes: Array((question + " ").utf8), to: .error)
    let answer = console.input()
    // Only a terminal shows the end of the answer's line.
    if answer == nil || !console.isInputTerminal { console.print(bytes: [0x0A], to: .error) }
    return answer?.trimmed()
  }

  /// Prints a question that Nomad's command asks too. Its scripts find that in the output, but a person who pipes the
  /// output must still see it.
  func printNomadQuestion(_ text: String) {
    let isHidden = console.isInputTerminal && !console.reachesTerminal(.output)
    console.print(bytes: Array(text.utf8), to: isHidden ? .error : .output)
  }

  /// Asks whether to continue, unless `-yes` is given. Returns false after saying that nothing was changed.
  func confirm(_ question: String = "Continue?") -> Bool {
    if flags.bool(.yes) { return true }
    let answer = ask(question + " [y/N]")
    if ["y", "yes"].contains(answer?.lowercased()) { return true }
    console.error(
      "Nothing was changed" + (answer == nil ? ", because there was no answer. -yes skips the question." : "."))
    return false
  }
}
