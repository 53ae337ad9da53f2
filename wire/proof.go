package wire

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/binary"
)

const (
	// NonceBytes is the size of the random value that each side contributes to an exchange.
	NonceBytes = 32
	// ProofBytes is the size of a proof.
	ProofBytes = sha256.Size
	// TagBytes is the size of the tag that a MAC adds to a record.
	TagBytes = 16

	macKeyBytes = 16
)

// NewNonce returns random bytes.
func NewNonce() []byte {
	nonce := make([]byte, NonceBytes)
	_, _ = rand.Read(nonce) // it never fails
	return nonce
}

// Exchange is the handshake transcript: everything that both sides sent before the first proof, including their nonces.
// Proofs are bound to it and so cannot be replayed in another handshake. The first part identifies the purpose.
type Exchange [][]byte

// digest hashes the exchange. It covers the length of each part, so that different exchanges never hash the
// same input.
func (e Exchange) digest() []byte {
	h := sha256.New()
	for _, part := range e {
		var size [8]byte
		binary.BigEndian.PutUint64(size[:], uint64(len(part)))
		h.Write(size[:])
		h.Write(part)
	}
	return h.Sum(nil)
}

// Side is one of the two sides of an exchange.
type Side int

// The two sides.
const (
	Opener Side = iota
	Accepter
)

var sideNames = [...]string{"opener", "accepter"}

// Keys are derived from the secret and an exchange, so only the two sides know them. Each side has keys of
// its own, so that a message can't be reflected to its sender.
type Keys struct {
	secret       string
	proofs, macs [2][]byte
}

// derive derives the keys with HKDF. The salt is the digest of the exchange.
func derive(secret string, e Exchange) *Keys {
	base, err := hkdf.Extract(sha256.New, []byte(secret), e.digest())
	if err != nil {
		panic("wire: " + err.Error()) // only for an unapproved hash function
	}
	expand := func(what string, side Side, size int) []byte {
		key, err := hkdf.Expand(sha256.New, base, "redoubt 1 "+what+" of the "+sideNames[side], size)
		if err != nil {
			panic("wire: " + err.Error()) // only for an excessive size
		}
		return key
	}
	k := &Keys{secret: secret}
	for _, side := range []Side{Opener, Accepter} {
		k.proofs[side] = expand("proof", side, ProofBytes)
		k.macs[side] = expand("records", side, macKeyBytes)
	}
	return k
}

// Proof returns the proof that a side knows the secret.
func (k *Keys) Proof(of Side) []byte { return k.proofs[of] }

// Proves checks the proof of a side, in constant time.
func (k *Keys) Proves(of Side, proof []byte) bool {
	return subtle.ConstantTimeCompare(k.proofs[of], proof) == 1
}

// MAC returns the MAC for the records that a side sends.
func (k *Keys) MAC(of Side) *MAC {
	block, err := aes.NewCipher(k.macs[of])
	if err != nil {
		panic("wire: " + err.Error()) // only for a wrong key size
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic("wire: " + err.Error()) // only for a wrong block size
	}
	return &MAC{aead: aead}
}

// MAC authenticates the records in one direction of a connection, using GMAC (AES-GCM with no plaintext), which is
// hardware-accelerated. The nonce is the record's sequence number, so records must arrive in order and without gaps. A
// MAC is not safe for concurrent use.
type MAC struct {
	aead  cipher.AEAD
	count uint64
	nonce [12]byte
	tag   [TagBytes]byte
}

func (m *MAC) next() []byte {
	binary.BigEndian.PutUint64(m.nonce[4:], m.count)
	m.count++
	return m.nonce[:]
}

// Tag returns the tag of the next record. It is valid until the next call.
func (m *MAC) Tag(body []byte) []byte { return m.aead.Seal(m.tag[:0], m.next(), nil, body) }

// Check reports whether tag belongs to the next record. After a wrong tag all further checks fail.
func (m *MAC) Check(tag, body []byte) bool {
	_, err := m.aead.Open(m.tag[:0], m.next(), tag, body)
	return err == nil
}
