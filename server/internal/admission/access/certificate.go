package access

import (
	"crypto/x509"
	"encoding/asn1"

	"redoubt/internal/redis/acl"
)

// A login by certificate has two steps, because the goroutine that accepts a connection must not wait for the leader.
// PresentCertificate picks a provisional user from what this node knows, and Renew repeats that choice. Before the
// first call, SettleCertificate fetches the current users, as AUTH does, and makes the choice final.

var (
	oidCommonName     = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidSubjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}
)

// tagURI marks a URI among the subject alternative names (RFC 5280, 4.2.1.6).
const tagURI = 6

// SetCertificateField sets tls-auth-clients-user: CN, URI or off.
func (u *Users) SetCertificateField(field string) { u.certificateField.Store(field) }

// CertificateNames returns the user names in a verified certificate. cert may be nil. It avoids package x509's parsed
// fields, which keep only the last common name and normalize URIs, and so could select a different user than Valkey.
func (u *Users) CertificateNames(cert *x509.Certificate) (names []string) {
	switch field := u.certificateField.Load(); {
	case cert == nil:
	case field == "CN":
		for _, attribute := range cert.Subject.Names {
			if name, ok := attribute.Value.(string); ok && attribute.Type.Equal(oidCommonName) {
				return []string{name}
			}
		}
	case field == "URI":
		var alternatives []asn1.RawValue
		for _, extension := range cert.Extensions {
			if extension.Id.Equal(oidSubjectAltName) {
				_, _ = asn1.Unmarshal(extension.Value, &alternatives) // the handshake has validated it
			}
		}
		for _, name := range alternatives {
			if name.Class == asn1.ClassContextSpecific && name.Tag == tagURI && !name.IsCompound {
				names = append(names, string(name.Bytes))
			}
		}
	}
	return names
}

// PresentCertificate logs the client in as the first enabled user in names, falling back to the default user.
func (w *Identity) PresentCertificate(users *acl.Users, names []string) {
	if user := firstEnabled(users, names); user != nil {
		w.LogIn(users, user, nil, false)
		w.byCertificate = true
	} else {
		w.BeDefault(users)
	}
	w.candidates = names
}

// IsProvisional reports whether the client has presented a certificate whose user is not settled yet.
func (w *Identity) IsProvisional() bool { return len(w.candidates) > 0 }

// SettleCertificate ends a provisional login, and adds a failure to ACL LOG. A login that finds no user stays
// provisional while the node is loading or may lack users. client returns the client's line of CLIENT LIST.
func (u *Users) SettleCertificate(who *Identity, loading bool, client func() string) {
	unsure := loading || u.mayBeIncomplete()
	names := who.candidates
	now, user := u.findCurrent(func(users *acl.Users) *acl.User { return firstEnabled(users, names) })
	who.PresentCertificate(now, names)
	if user == nil && unsure {
		return
	}
	who.candidates = nil
	if user == nil {
		u.Denials.Add(acl.DeniedCertificate, TopLevel, "", "", names[len(names)-1], client())
	}
}

func firstEnabled(users *acl.Users, names []string) *acl.User {
	for _, name := range names {
		if user := users.Find(name); user != nil && user.On() {
			return user
		}
	}
	return nil
}
