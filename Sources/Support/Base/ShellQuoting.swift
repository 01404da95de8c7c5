extension String {
  /// One word for a POSIX shell, in quotes only if it needs them.
  public var shellQuoted: String {
    let isPlain = unicodeScalars.allSatisfy {
      $0.isASCII && (Character($0).isLetter || Character($0).isNumber) || "_-+=:,./@%".unicodeScalars.contains($0)
    }
    if isPlain, !isEmpty { return self }
    return "'" + unicodeScalars.map { $0 == "'" ? #"'\''"# : String($0) }.joined() + "'"
  }
}
