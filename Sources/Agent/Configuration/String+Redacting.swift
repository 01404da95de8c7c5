extension String {
  /// Stands for a value that may be a secret.
  static let redaction = "<redacted>"

  /// This message without the values of the arguments of `command`, which is a program and its arguments. The names of
  /// options stay, and so do values that are too short to be secrets, and the paths of configuration files.
  public func redacting(argumentsOf command: [String]) -> String {
    // Skip the first word, which is the program or, if the command begins with `NAME=value`, that variable's name.
    let words = command.flatMap { $0.split(separator: "=") }.dropFirst()
    let values = words.filter { $0.count > 5 && !$0.hasPrefix("--") && !$0.hasPrefix("/etc/") }
    return values.sorted { $0.count > $1.count }
      .reduce(self) { message, value in message.replacing(value, with: Self.redaction) }
  }
}
