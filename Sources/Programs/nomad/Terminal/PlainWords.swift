extension String {
  /// This message without what only a program cares for: HTTP statuses, the marks of relayed calls, and the names of
  /// Go's functions. The agents keep those in their responses, because Nomad's clients match them.
  var inPlainWords: String {
    var text = self
    while let start = text.firstRange(of: /Unexpected response code: \d+ \(/) {
      let end = text.closingParenthesis(from: start.upperBound)
      let reason = String(text[start.upperBound..<end])
      text =
        text[..<start.lowerBound] + (reason.isEmpty ? "the agent gave no reason" : reason) + text[end...].dropFirst()
    }
    return text.replacing(/rpc error: |RPC Error:: \d+,/, with: "")
      .replacing(
        /(\w+ lookup failed: )?index error: (Invalid UUID|UUID must)[^\n]*/, with: "nothing has this name or ID"
      )
      .replacing(/strconv\.(\w+): parsing ("[^\n]*"): (?:invalid syntax|value out of range)/) { match in
        "\(match.2) is \(match.1 == "ParseBool" ? "neither true nor false" : "not a valid number")"
      }
  }

  /// The parenthesis that closes one before `start`. If they do not pair up, it is the last one, or the end.
  private func closingParenthesis(from start: Index) -> Index {
    var depth = 1
    for index in self[start...].indices {
      depth += self[index] == "(" ? 1 : self[index] == ")" ? -1 : 0
      if depth == 0 { return index }
    }
    return self[start...].lastIndex(of: ")") ?? endIndex
  }
}
