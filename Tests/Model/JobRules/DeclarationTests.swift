import Base
import JSON
import Testing

@testable import JobRules
@testable import JobSchema

/// A block that no other code knows: all that happens to its fields follows from these lines.
private final class GreetingFields: BlockFields {
  static let declaration = BlockDeclaration(GreetingFields(), "Greeting", .briefInDiffs)

  let word = text("Word", "word").or("hello")
  let pause = duration("Pause", "pause").inPlace
}

@Suite struct DeclarationTests {
  private func stored(_ posted: JSONObject) throws(JobShapeError) -> JobBlock<GreetingFields> {
    JobBlock(try GreetingFields.schema.read(posted)).stored()
  }

  @Test func `one line gives a field its name, type and default`() throws {
    let block = try stored(["pause": 5])
    #expect(block.word == "hello" && block.pause == .nanoseconds(5))
    #expect(JSONValue.object(block.tree).text() == #"{"Pause":5,"Word":"hello"}"#)
    #expect(throws: JobShapeError.self) { try stored(["Word": 1]) }
  }

  @Test func `a change shows in diffs, and replaces the task unless it is declared not to`() throws {
    let (old, new) = (try stored([:]), try stored(["Word": "hi"]))
    let diff = ObjectComparer(schema: GreetingFields.schema, old: old.tree, new: new.tree)
    #expect(diff.fields.map { [$0.name, $0.old, $0.new] } == [["Word", "hello", "hi"]])
    #expect(new.replaces(old))
    #expect(try !stored(["Pause": 5]).replaces(old))
  }
}
