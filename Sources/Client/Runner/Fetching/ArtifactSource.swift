import Base
import Client
import HTTP
import Workload

/// The parsed `source` of an artifact: `[getter::]address[//subdirectory][?options]`.
struct ArtifactSource {
  enum Packing {
    case none, archive
    /// One compressed file.
    case compressed
  }

  let url: String
  let isGit: Bool
  let subdirectory: String
  /// The last path component, after decoding: some stores write the slashes of a path as `%2F`.
  let name: String
  /// Options for the fetcher; the others are in `url`.
  private(set) var options: NameMap<String> = [:]

  private static let archives = ["tar", "tar.gz", "tgz", "tar.bz2", "tbz2", "tar.xz", "txz", "tar.zst", "tzst", "zip"]
  private static let compressions = ["gz", "bz2", "xz", "zst"]
  private static let gitHosts = ["github.com/", "gitlab.com/", "bitbucket.org/"]

  init(_ artifact: Artifact) throws(TaskFailure) {
    var address = artifact.source.prefix { $0 != "?" && $0 != "#" }
    let query = artifact.source[address.endIndex...].prefix { $0 != "#" }.dropFirst()
    var getter = address.prefix { $0.isLetter || $0.isNumber }
    if address[getter.endIndex...].hasPrefix("::") {
      address = address[getter.endIndex...].dropFirst(2)
    } else {
      getter = ""
    }
    let schemeEnd = address.firstRange(of: "://")
    let scheme = schemeEnd.map { address[..<$0.lowerBound].lowercased() } ?? ""
    var subdirectoryParts: [Substring] = []
    if let mark = address[(schemeEnd?.upperBound ?? address.startIndex)...].firstRange(of: "//") {
      (address, subdirectoryParts) = (address[..<mark.lowerBound], [address[mark.upperBound...]])
    }
    var base = String(address)
    let parts = address.split(separator: "/")
    if Self.gitHosts.contains(where: address.hasPrefix), parts.count >= 3 {
      base = "https://" + parts[..<3].joined(separator: "/") + (parts[2].hasSuffix(".git") ? "" : ".git")
      getter = "git"
      subdirectoryParts = parts[3...] + subdirectoryParts
    }
    isGit = getter == "git" || (getter.isEmpty && (scheme == "git" || address.hasPrefix("git@")))
    guard isGit || (["", "http", "https"].contains(getter) && ["http", "https"].contains(scheme)) else {
      throw TaskFailure(.setup, "this client downloads from http://, https:// and git:: sources only")
    }
    try Self.checkLogin(in: artifact.source[(schemeEnd?.upperBound ?? address.startIndex)...], scheme, isGit: isGit)
    subdirectory = subdirectoryParts.joined(separator: "/")
    // A URL without a path is named after its host. Errors quote the name, so it must not have the login.
    let isHostOnly = schemeEnd != nil && parts.count == 2
    let named = isHostOnly ? parts[1].split(separator: "@").last : parts.last
    let lastPart = named.map { percentDecoded($0, plusIsSpace: false) ?? String($0) } ?? ""
    name = lastPart.pathParts.last ?? ""
    let fetcherOptions = isGit ? ["ref", "depth", "sshkey"] : ["archive", "checksum", "filename"]
    // Other parameters are passed verbatim, since a signature may cover them.
    var passed: [String] = []
    for pair in query.split(separator: "&") {
      let key = String(pair.prefix { $0 != "=" })
      if fetcherOptions.contains(key) {
        let value = pair.dropFirst(key.count + 1)
        options[key] = percentDecoded(value, plusIsSpace: false) ?? String(value)
      } else if artifact.options[key] == nil {
        passed.append(String(pair))
      }
    }
    for (key, value) in artifact.options {
      if fetcherOptions.contains(key) {
        options[key] = value
      } else {
        passed.append("\(key.percentEncoded())=\(value.percentEncoded())")
      }
    }
    if isGit, let other = passed.first {
      throw TaskFailure(.setup, "a git source has no option \(String(other.prefix { $0 != "=" }).quoted)")
    }
    url = base.replacing(" ", with: "%20") + (passed.isEmpty ? "" : "?" + passed.joined(separator: "&"))
  }

  /// Rejects a password that the tools would mistake for a host, a port or a path, and so show in their arguments and
  /// errors. `location` is the source after its scheme.
  private static func checkLogin(in location: Substring, _ scheme: String, isGit: Bool) throws(TaskFailure) {
    let authority = location.prefix { !"/?#".contains($0) }
    let login = authority[..<(authority.lastIndex(of: "@") ?? authority.startIndex)]
    if login.contains(":"), !["http", "https"].contains(scheme) {
      throw TaskFailure(.setup, "a git source can have a password only after http:// or https://; for SSH use sshkey")
    }
    let rest = location[authority.endIndex...]
    let host = authority[login.endIndex...].drop { $0 == "@" }
    let port = host.hasPrefix("[") ? "" : host.drop { $0 != ":" }
    guard !scheme.isEmpty, rest.contains("@"), login.contains(":") || !port.isEmpty else { return }
    // An `@` is common in the paths of package registries and in the names of tags, but not in those of repositories.
    let repository = rest[..<(rest.firstRange(of: "ref=")?.lowerBound ?? rest.endIndex)]
    guard isGit && repository.contains("@") || !port.isEmpty && UInt16(port.dropFirst()) == nil else { return }
    throw TaskFailure(
      .setup, "the source is ambiguous; write /, ? and # in a password as %2F, %3F and %23, and @ in a path as %40")
  }

  /// How to unpack the download: by the format in the `archive` option, or else by the file's extension.
  var packing: Packing {
    let name = options["archive"].flatMap { ["", "true", "1"].contains($0) ? nil : "." + $0 } ?? name
    let matches = { (ending: String) in name.hasSuffix("." + ending) }
    return Self.archives.contains(where: matches)
      ? .archive : Self.compressions.contains(where: matches) ? .compressed : .none
  }
}
