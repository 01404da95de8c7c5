// Every message of this module is MessagePack, so its users need both.
@_exported import MessagePack
