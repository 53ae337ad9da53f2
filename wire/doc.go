// Package wire provides protocol-independent building blocks for connections: TLS certificates and secrets that reload
// when their files change, shared-secret authentication, a limit on concurrent handshakes, and non-blocking socket
// writes.
package wire
