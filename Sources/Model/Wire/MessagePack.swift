// Every message of this module is a record in MessagePack, so its users need all three.
@_exported import MessagePack
@_exported import Records
