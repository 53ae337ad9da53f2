package history

import "slices"

// Owns reports whether an installation may replace data that is marked with the name owner. Unmarked data belongs to
// whoever finds it.
func Owns(installation, owner string, formerNames ...string) bool {
	return owner == "" || owner == installation || slices.Contains(formerNames, owner)
}

// IsStranger reports whether a name proves that its bearer is not part of an installation. Nothing proves that to a
// node without a name, which may predate the setting.
func IsStranger(installation, name string, formerNames ...string) bool {
	return installation != "" && !Owns(installation, name, formerNames...)
}

// IsCopyIn reports whether a directory has run under another name than that of the installation that now holds it.
func (c Copy) IsCopyIn(installation string) bool { return c.Installation != installation }
