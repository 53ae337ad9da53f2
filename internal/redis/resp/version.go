package resp

// RedisVersion is the version of Redis that the server reports, from which clients infer the commands that they can
// use. From 8.4 on, the locks of the .NET client would need DELEX.
const RedisVersion = "8.0.6"
