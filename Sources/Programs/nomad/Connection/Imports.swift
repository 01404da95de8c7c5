// Nearly every command needs these.
@_exported import APIClient
@_exported import Descriptors
@_exported import SavedText
