import JSON

/// A field of any type.
protocol DeclaredField: Sendable {
  var declaration: FieldDeclaration { get }
}

/// One field of a job, and the Swift type that code reads it as. Each modifier returns a changed copy.
public final class JobField<Value>: DeclaredField {
  /// The field's name in JSON and MessagePack.
  public let name: String
  let declaration: FieldDeclaration
  /// A value that is null or of another type reads as Go's zero value.
  let read: @Sendable (JSONValue) -> Value
  let write: @Sendable (Value) -> JSONValue

  init(
    _ declaration: FieldDeclaration, read: @escaping @Sendable (JSONValue) -> Value,
    write: @escaping @Sendable (Value) -> JSONValue
  ) {
    name = declaration.name
    self.declaration = declaration
    self.read = read
    self.write = write
  }

  // These three are not inlined, because thousands of call sites would make the binary much larger.
  @usableFromInline @inline(never) func value(in tree: JSONObject) -> Value { read(tree.field(name)) }
  @usableFromInline @inline(never) func isSet(in tree: JSONObject) -> Bool { !tree.field(name).isNull }
  @usableFromInline @inline(never) func set(_ value: Value, in tree: inout JSONObject) { tree.put(name, write(value)) }

  func with(_ change: (inout FieldDeclaration) -> Void) -> JobField {
    var changed = declaration
    change(&changed)
    return JobField(changed, read: read, write: write)
  }

  // MARK: Defaults

  /// Sets the value that is stored when the field is unset, instead of zero.
  func or(_ value: Value) -> JobField { with { $0.defaultValue = write(value) } }

  /// Sets the value that is stored when the field is unset, an empty string or 0.
  func defaultIfEmpty(_ value: Value) -> JobField { or(value).with { $0.replacesEmpty = true } }

  /// Null is stored when the field is unset.
  var orNull: JobField { with { $0.defaultValue = .null } }

  /// Like `orNull`, and code reads the unset field as nil.
  var optional: JobField<Value?> {
    JobField<Value?>(
      orNull.declaration, read: { [read] in $0.isNull ? .none : read($0) }, write: { [write] in $0.map(write) ?? .null }
    )
  }

  func stage(_ stage: FieldDeclaration.Stage) -> JobField { with { $0.stage = stage } }

  /// For blocks that only clients, Consul or Vault understand: servers fill in nothing.
  var passthrough: JobField { with { $0.isPassthrough = true } }

  /// For a field that only nomadd has: a job that does not set it stays exactly as Nomad would post and store it.
  var nomaddOnly: JobField { omitted.with { $0.isNomaddOnly = true } }

  // MARK: Job files

  /// The CLI posts an empty string, 0 or false when the field is unset, instead of null.
  var zero: JobField { with { $0.unset = .zero } }

  /// The CLI omits the member when the field is unset.
  var omitted: JobField { with { $0.unset = .omitted } }

  /// Sets the value that is posted if a job file does not set the field.
  func preset(_ value: Value) -> JobField { with { $0.preset = write(value) } }

  var required: JobField { with { $0.isRequired = true } }
  func posted(as name: String) -> JobField { with { $0.postedName = name } }
  func duplicates(_ rule: FieldDeclaration.Duplicates) -> JobField { with { $0.duplicates = rule } }

  // MARK: Changes

  /// A change leaves the allocations running. Without this modifier it replaces them.
  var inPlace: JobField { with { $0.effect = .inPlace } }

  /// The fields of the block say whether a change replaces the allocations.
  var byField: JobField { with { $0.effect = .byField } }

  /// See `FieldDeclaration.Display`. The ranks give the order of Nomad's recorded diffs
  /// (Tests/Model/JobRules/Corpus/differences.jsonl).
  func diff(_ rank: Int, as name: String? = nil, by key: String? = nil) -> JobField {
    with { $0.display = FieldDeclaration.Display(rank: rank, name: name, key: key) }
  }

  /// Diffs leave the field out. This does not affect whether the job counts as changed.
  var hiddenInDiffs: JobField { with { $0.display.isHidden = true } }
}
