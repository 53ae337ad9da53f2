package access

import "redoubt/internal/redis/acl"

// Login is the wire form of an Identity, used in a handback.
type Login struct {
	User                     []byte
	Generation               uint64 `json:"Born"`
	Password                 *acl.PasswordHash
	Authenticated, Confirmed bool
	Administrator            bool     `json:",omitempty"`
	ByCertificate            bool     `json:",omitempty"`
	Candidates               []string `json:",omitempty"`
}

// Login exports the identity for Resume on another node.
func (w *Identity) Login() Login {
	return Login{
		User:          []byte(w.Name()),
		Generation:    w.Generation(),
		Password:      w.password,
		Authenticated: w.authenticated,
		Confirmed:     w.confirmed,
		Administrator: w.administrator,
		ByCertificate: w.byCertificate,
		Candidates:    w.candidates,
	}
}

// Resume continues a login that another node has accepted. It returns false if the user does not exist any more.
func (w *Identity) Resume(users *acl.Users, l Login) bool {
	user := users.Find(string(l.User))
	if user == nil || user.Born != l.Generation && user.Name != acl.DefaultName {
		return false
	}
	w.LogIn(users, user, l.Password, l.Confirmed)
	w.authenticated = l.Authenticated
	w.administrator = l.Administrator
	w.byCertificate = l.ByCertificate
	w.candidates = l.Candidates
	return w.Renew(users)
}
