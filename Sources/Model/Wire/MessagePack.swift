// Every message of this module is a record in MessagePack, so its users need these two modules too.
@_exported import MessagePack
@_exported import Records
