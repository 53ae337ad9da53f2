package archive

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
)

// Recipients are the public keys to which data is encrypted. The zero value encrypts nothing.
type Recipients struct {
	keys []age.Recipient
	text []string // sorted
}

// ParseRecipients parses age public keys, which begin with "age1".
func ParseRecipients(keys []string) (Recipients, error) {
	r := Recipients{text: slices.Compact(slices.Sorted(slices.Values(keys)))}
	for _, key := range r.text {
		// The errors do not quote the key, which may be a private one.
		if strings.Contains(strings.ToUpper(key), "AGE-SECRET-KEY-") {
			return Recipients{},
				errors.New("a recipient is a private key: give its public key, which `age-keygen -y` prints")
		}
		//lint:ignore SA1019 its replacement rejects the X25519 keys that existing archives use
		parsed, err := age.ParseRecipients(strings.NewReader(key))
		if err != nil {
			return Recipients{}, errors.New("a recipient is not a public key of age, which begins with age1")
		}
		r.keys = append(r.keys, parsed...)
	}
	_, err := r.Encrypt(io.Discard) // not all kinds of keys can be combined
	return r, err
}

// Encrypts reports whether there are any recipients.
func (r Recipients) Encrypts() bool { return len(r.keys) > 0 }

// ID distinguishes sets of recipients in the names of files.
func (r Recipients) ID() string {
	if len(r.text) == 0 {
		return "plain"
	}
	sum := sha256.Sum256([]byte(strings.Join(r.text, "\n")))
	return fmt.Sprintf("%x", sum[:8])
}

// Encrypt returns a writer that encrypts to w. Its Close completes the data, and does not close w.
func (r Recipients) Encrypt(w io.Writer) (io.WriteCloser, error) {
	if !r.Encrypts() {
		return nopCloser{w}, nil
	}
	return age.Encrypt(w, r.keys...)
}

// EncryptReader returns a reader of the encrypted content of plain.
func (r Recipients) EncryptReader(plain io.Reader) (io.Reader, error) {
	if !r.Encrypts() {
		return plain, nil
	}
	return age.EncryptReader(plain, r.keys...)
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }

// ErrIdentity means that data is encrypted, and that none of the given private keys opens it.
var ErrIdentity = errors.New("it is encrypted")

// Identities are private keys. The zero value reads only data that is not encrypted.
type Identities struct{ keys []age.Identity }

// ParseIdentities parses the contents of files as age-keygen writes them.
func ParseIdentities(files []string) (Identities, error) {
	var ids Identities
	for _, text := range files {
		parsed, err := age.ParseIdentities(strings.NewReader(plainKeyFile(text)))
		if err != nil { // the error may quote the key
			return Identities{},
				errors.New("an identity is not a private key of age, which begins with AGE-SECRET-KEY-")
		}
		ids.keys = append(ids.keys, parsed...)
	}
	return ids, nil
}

// Decrypts reports whether there are any keys.
func (ids Identities) Decrypts() bool { return len(ids.keys) > 0 }

// ageMagic is the prefix of age-encrypted data.
const ageMagic = "age-encryption.org/"

// Decrypt returns a reader of the plain content of r, which may or may not be encrypted.
func (ids Identities) Decrypt(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	head, err := buffered.Peek(len(ageMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if string(head) != ageMagic {
		return buffered, nil
	}
	if !ids.Decrypts() {
		return nil, fmt.Errorf("%w: give the private key with --identity", ErrIdentity)
	}
	plain, err := age.Decrypt(buffered, ids.keys...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return nil, fmt.Errorf("%w to another key than those of --identity", ErrIdentity)
	}
	return plain, err
}
