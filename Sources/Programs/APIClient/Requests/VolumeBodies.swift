package enum RepositoryField: String, BodyField {
  case location = "Location"
  case password = "Password"
  case credentials = "Credentials"
  case isScheduled = "IsScheduled"
  case interval = "Interval"
  case maxPause = "MaxPause"
  case keepLast = "KeepLast"
  case keepDaily = "KeepDaily"
  case keepWeekly = "KeepWeekly"
}

package enum VolumeChangeField: String, BodyField {
  case formerCopy = "FormerCopy"
  case afterwards = "Afterwards"
  case application = "Application"
  case action = "Action"
  case volumeID = "VolumeID"
  case nodeID = "NodeID"
  case snapshot = "Snapshot"
  case name = "Name"
  case companions = "Companions"
  case path = "Path"
  case isForced = "IsForced"
}
