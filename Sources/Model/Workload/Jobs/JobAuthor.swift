import JSON
import Wire

/// The submitter of a version of a job. Both parts are empty without ACLs.
public struct JobAuthor: Hashable, Sendable {
  /// The name that the token had then, or a description of another kind of caller.
  public var name: String
  /// The accessor of the token; empty for other callers.
  public var accessorID: String

  public init(name: String = "", accessorID: String = "") {
    self.name = name
    self.accessorID = accessorID
  }

  /// Whether nobody is named.
  public var isEmpty: Bool { name.isEmpty && accessorID.isEmpty }
}

extension JobDefinition {
  /// The submitter of this version. A job without an author is stored exactly as Nomad stores it.
  public var author: JobAuthor {
    get { JobAuthor(name: self.submittedBy, accessorID: self.tokenID) }
    set {
      if self.tokenID != newValue.accessorID { self.tokenID = newValue.accessorID }
      if self.submittedBy != newValue.name { self.submittedBy = newValue.name }
    }
  }
}

extension Job {
  /// The same job with another author.
  public func written(by author: JobAuthor) -> Job {
    let copy = changed { patch in
      patch.set("NomadTokenID") { $0.pack(author.accessorID) }
      patch.set("SubmittedBy") { $0.pack(author.name) }
    }
    return copy ?? self
  }
}
