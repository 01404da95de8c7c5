import HTTP

/// Formats the server's diff between two versions of a job.
///
/// Each line begins with `+ `, `- `, `+/- ` or nothing. Within a block these marks are padded to the widest one, the
/// names of fields to the longest one, and nested content starts two columns after the mark.
struct JobDiffFormatter {
  let console: Console
  let isVerbose: Bool

  /// The escape sequence that turns bold on. Job and task titles do not turn it off; the next colored mark or
  /// annotation does. This matches the output of Nomad's CLI (recording 472 in Tests/Programs/Command/Corpus).
  private var bold: String { console.switching(to: .bold) }
  private var plain: String { console.switching(to: .plain) }
  private static let colors: [String: Console.Style] = [
    "Added": .green, "Deleted": .red, "Edited": .brightYellow, "create": .green, "destroy": .red, "migrate": .blue,
    "in-place update": .cyan, "canary": .cyan, "create/destroy update": .yellow,
  ]

  func text(_ job: DiffView) -> String {
    let showsAll = isVerbose || job.type == "Edited"
    let fields = showsAll ? job.fields : []
    let objects = showsAll ? job.objects : []
    let groups = job.taskGroups
    let markWidth = Self.markWidth(fields + objects + groups)
    var lines = [line(job, bold + "Job: " + job.id.goQuoted, at: 0, 0)]
    lines += self.fields(fields, at: 0, markWidth) + objects.flatMap { object($0, at: 0, markWidth) }
    let head = lines.joined(separator: "\n")
    let body = groups.map { group($0, markWidth).joined(separator: "\n") }.joined(separator: "\n\n")
    return head + "\n" + body + plain
  }

  private func group(_ group: DiffView, _ markWidth: Int) -> [String] {
    let counts = group.updates
    let updates = counts.map {
      colored("\($0.count) \($0.name)" + ($0.name == counts.last?.name ? "" : ", "), as: $0.name)
    }
    let name = console.styled("Task Group: " + group.name.goQuoted, .bold)
    let title = name + (updates.isEmpty ? "" : " (\(updates.joined()))")
    return block(group, title, at: 0, markWidth, tasks: group.tasks)
  }

  private func task(_ task: DiffView, at column: Int, _ markWidth: Int) -> [String] {
    block(task, bold + "Task: " + task.name.goQuoted + annotations(task), at: column, markWidth, tasks: [])
  }

  /// Formats a group or a task. Added and removed ones are only shown in detail with `-verbose`.
  private func block(
    _ value: DiffView, _ title: String, at column: Int, _ markWidth: Int, tasks: [DiffView]
  ) -> [String] {
    let showsAll = isVerbose || value.type == "Edited"
    let fields = showsAll ? value.fields : []
    let objects = showsAll ? value.objects : []
    let innerWidth = Self.markWidth(fields + objects + tasks)
    let start = column + 2 + markWidth - Self.mark(value).count
    return [line(value, title, at: column, markWidth)] + self.fields(fields, at: start, innerWidth)
      + objects.flatMap { object($0, at: start, innerWidth) } + tasks.flatMap { task($0, at: start, innerWidth) }
  }

  private func object(_ value: DiffView, at column: Int, _ markWidth: Int) -> [String] {
    let fields = value.fields
    let objects = value.objects
    let innerWidth = Self.markWidth(fields + objects)
    let start = column + 2 + markWidth - Self.mark(value).count
    let content = self.fields(fields, at: start, innerWidth) + objects.flatMap { object($0, at: start, innerWidth) }
    return [line(value, value.name + " {", at: column, markWidth)] + (content.isEmpty ? [""] : content)
      + [Self.spaces(column + markWidth) + "}"]
  }

  private func fields(_ fields: [DiffView], at column: Int, _ markWidth: Int) -> [String] {
    let longest = fields.map { $0.name.count }.max() ?? 0
    return fields.map { field in
      let name = field.name
      let old = field.old.goQuoted
      let new = field.new.goQuoted
      let value =
        switch field.type {
        case "Added": new
        case "Edited": old + " => " + new
        default: old
        }
      let text = name + ":" + Self.spaces(longest - name.count + 1) + value + annotations(field)
      return line(field, text, at: column, markWidth)
    }
  }

  private func annotations(_ value: DiffView) -> String {
    let texts = value.annotations.map { colored($0, as: String($0.trimmingPrefix("forces "))) }
    return texts.isEmpty ? "" : plain + " (\(texts.joined(separator: ", ")))"
  }

  private func line(_ value: DiffView, _ text: String, at column: Int, _ markWidth: Int) -> String {
    let mark = Self.mark(value)
    return Self.spaces(column) + colored(mark, as: value.type) + Self.spaces(markWidth - mark.count) + text
  }

  private func colored(_ text: String, as kind: String) -> String {
    Self.colors[kind].map { console.styled(text, $0) } ?? text
  }

  private static func markWidth(_ values: [DiffView]) -> Int { values.map { mark($0).count }.max() ?? 0 }
  private static func spaces(_ count: Int) -> String { String(repeating: " ", count: max(0, count)) }

  private static func mark(_ value: DiffView) -> String {
    switch value.type {
    case "Added": "+ "
    case "Deleted": "- "
    case "Edited": "+/- "
    default: ""
    }
  }
}
