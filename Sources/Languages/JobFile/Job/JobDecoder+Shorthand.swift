import JSON
import JobSchema

/// Expands the shorthand forms of job files into the API's fields.
extension JobDecoder {
  /// Turns the label, and the fields that only job files have, into those of the API.
  mutating func expandShorthand(in object: inout JSONObject, _ schema: BlockSchema, of block: BodyContent.Block) {
    // Runs `body` only if the block has the type that `body` takes, so at most one of the calls below has an effect.
    func change<Declared>(_ body: (inout JobBlock<Declared>) -> Void) {
      guard schema === Declared.schema else { return }
      var typed = JobBlock<Declared>(object)
      body(&typed)
      object = typed.tree
    }
    change { (job: inout JobDefinition) in job.expand(label: block.labels.first?.text ?? "") }
    change { (group: inout JobGroup) in group.expand() }
    change { (task: inout JobTask) in task.expand() }
    change { (network: inout NetworkBlock) in network.expand() }
    change { (constraint: inout Constraint) in constraint.expand() }
    if schema === ConstraintFields.schema {
      let ignored = ["set_contains_any", "set_contains_all", "is_set", "is_not_set"]
      ignoredKeys.formUnion(ignored.filter { object[$0]?.isNull == false })
    }
    change { (affinity: inout Affinity) in affinity.expand() }
    change { (periodic: inout PeriodicBlock) in
      if periodic.has(\.expression) || periodic.has(\.expressions) { periodic.expressionType = "cron" }
    }
    if schema.name == ScalingFields.schema.name { object = scaling(ScalingBlock(object), of: block).tree }
  }

  /// Sets the type of a scaling policy. A task's policy has a label, and a group's has none.
  private mutating func scaling(_ policy: ScalingBlock, of block: BodyContent.Block) -> ScalingBlock {
    var policy = policy
    guard let label = block.labels.first else {
      if policy.has(\.type), policy.type != "horizontal" {
        diagnose(
          "Invalid group scaling type", "A group scales only horizontally; remove the type \"\(policy.type)\".",
          block.range(of: "type"))
      }
      policy.type = "horizontal"
      return policy
    }
    if ["cpu", "mem"].contains(label.text) {
      policy.type = "vertical_" + label.text
    } else {
      diagnose("Invalid scaling policy name", "In a task, write scaling \"cpu\" or scaling \"mem\".", label.range)
    }
    return policy
  }
}

extension JobDefinition {
  fileprivate mutating func expand(label: String) {
    fill(\.id, label)
    fill(\.name, label)
    // A task written directly in the job gets a group of its own, with the same name.
    let implicitGroups = self.looseTasks.map { task in
      var group = JobGroup(GroupFields.schema.unsetBlock)
      group.name = task.name
      group.tasks = [task]
      return group
    }
    if !implicitGroups.isEmpty { self.groups = implicitGroups + self.groups }
    let vault = self.vault
    let secrets = self.secrets
    changeEach(\.groups) { group in
      group.changeEach(\.tasks) { task in
        task.fill(\.vault, vault)
        if !secrets.isEmpty { task.secrets += secrets }
      }
    }
  }
}

extension JobGroup {
  fileprivate mutating func expand() {
    let vault = self.vault
    let secrets = self.secrets
    changeEach(\.tasks) { task in
      task.fill(\.vault, vault)
      // As in Nomad, a task with its own secrets gets them twice instead of the group's (the case `secret-inherit` in
      // `Tests/Languages/JobFile/Corpus/language.jsonl`).
      if !secrets.isEmpty { task.secrets = task.secrets.isEmpty ? secrets : task.secrets + task.secrets }
    }
  }
}

extension JobTask {
  fileprivate mutating func expand() {
    var identities = self.identityBlocks
    guard !identities.isEmpty else { return }
    if let first = identities.firstIndex(where: { ["", "default"].contains($0.name) }) {
      self.identity = identities.remove(at: first)
    }
    self.identities = identities
  }
}

extension NetworkBlock {
  fileprivate mutating func expand() {
    let reserved = self.portBlocks.filter { $0.value > 0 }
    let dynamic = self.portBlocks.filter { $0.value <= 0 }
    if !reserved.isEmpty { self.reservedPorts = reserved }
    if !dynamic.isEmpty { self.dynamicPorts = dynamic }
  }
}

extension Constraint {
  /// `version = ">= 1"` is short for an operator and a value; the last one wins.
  fileprivate mutating func expand() {
    for case (let operand, let value?) in [
      ("version", self.version), ("semver", self.semver), ("regexp", self.regexp), ("set_contains", self.setContains),
    ] { (self.operand, self.right) = (operand, value) }
    if let property = self.distinctProperty {
      self.operand = "distinct_property"
      self.left = property
    }
    if let flag = self.distinctHosts {
      self.operand = "distinct_hosts"
      self.right = "\(flag)"
    }
    fill(\.operand, "=")
  }
}

extension Affinity {
  fileprivate mutating func expand() {
    for case (let operand, let value?) in [
      ("version", self.version), ("semver", self.semver), ("regexp", self.regexp), ("set_contains", self.setContains),
      ("set_contains_any", self.setContainsAny), ("set_contains_all", self.setContainsAll),
    ] { (self.operand, self.right) = (operand, value) }
    fill(\.operand, "=")
  }
}

extension BlockSchema {
  /// The JSON that the CLI posts for a block that sets nothing.
  var unsetBlock: JSONObject {
    JSONObject(
      members: declared.compactMap { field in
        field.stage == .file ? nil : field.unsetValue.map { .init(name: field.postedName, value: $0) }
      })
  }
}
