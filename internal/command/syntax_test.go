package command

import (
	"strings"
	"testing"

	"redoubt/internal/redis/resp"
)

// lengthOf returns how many words arguments have at least, and whether there can be more.
func lengthOf(all []Argument) (least int, more bool) {
	for _, a := range all {
		words, longer := 1, false
		switch a.Kind {
		case block:
			words, longer = lengthOf(a.Members)
		case oneOf:
			words, longer = lengthOf(a.Members[:1])
			for i := range a.Members {
				n, l := lengthOf(a.Members[i : i+1])
				longer = longer || l || n != words
				words = min(words, n)
			}
			words = max(words, 1) // a choice of options has one of them
		}
		if a.Token != "" && a.Kind != pureToken {
			words++
		}
		if a.Optional {
			words, longer = 0, true
		}
		least += words
		more = more || longer || a.Multiple
	}
	return least, more
}

// TestSyntaxOfEveryCommand checks that the syntax of each command agrees with its arity.
func TestSyntaxOfEveryCommand(t *testing.T) {
	for _, spec := range newTable(t).All() {
		for _, s := range append(pointers(spec.Sub), spec) {
			args, err := s.Arguments()
			if err != nil {
				t.Errorf("%s: %v", s.fullName, err)
			}
			if s.Sub != nil || s.Name == "HOTKEYS START" { // which has its own error for missing arguments
				continue
			}
			least, more := lengthOf(args)
			least += len(words(s.Name))
			if least != max(s.Arity, -s.Arity) || more != (s.Arity < 0) && s.Name != "QUIT" {
				// Which ignores its arguments.
				t.Errorf("%s has the Syntax %q with %d words, can be more: %v, but the arity is %d",
					s.fullName, s.Syntax, least, more, s.Arity)
			}
		}
	}
}

func TestSyntaxNotation(t *testing.T) {
	for syntax, want := range map[string]string{
		"key count:string": "*2 %4 $4 name $3 key $4 type $3 key $12 display_text $3 key $14 key_spec_index :0 " +
			"%3 $4 name $5 count $4 type $6 string $12 display_text $5 count ",
		"[change=CH]": "*1 %5 $4 name $6 change $4 type $10 pure-token $12 display_text $6 change $5 token $2 CH $5 flags ~1 +optional ",
		`empty=""`:    "*1 %4 $4 name $5 empty $4 type $10 pure-token $12 display_text $5 empty $5 token $0  ",
		"[BY by=pattern#1]...": "*1 %6 $4 name $2 by $4 type $7 pattern $12 display_text $7 pattern $14 key_spec_index :1 $5 token $2 BY " +
			"$5 flags ~3 +optional +multiple +multiple_token ",
		"IDS id...": "*1 %5 $4 name $2 id $4 type $6 string $12 display_text $2 id $5 token $3 IDS $5 flags ~1 +multiple ",
		"[M | KM]": "*1 %4 $4 name $1 m $4 type $5 oneof $5 flags ~1 +optional $9 arguments *2 " +
			"%4 $4 name $1 m $4 type $10 pure-token $12 display_text $1 m $5 token $1 M " +
			"%4 $4 name $2 km $4 type $10 pure-token $12 display_text $2 km $5 token $2 KM ",
		"LIMIT (offset count)": "*1 %4 $4 name $5 limit $4 type $5 block $5 token $5 LIMIT $9 arguments *2 " +
			"%3 $4 name $6 offset $4 type $7 integer $12 display_text $6 offset " +
			"%3 $4 name $5 count $4 type $7 integer $12 display_text $5 count ",
	} {
		spec := Spec{Syntax: syntax, Keys: Keys{{First: 1, Step: 1}}}
		args, err := spec.Arguments()
		if got := text(resp.ArrayFrom(args, Argument.reply)); err != nil || got != want {
			t.Errorf("%s: got\n%s %v, want\n%s", syntax, got, err, want)
		}
	}
	for syntax := range strings.SplitSeq(
		"[;];[];key];[key;(a | );(a b | c);a | b;...;(a|b;x (;[x: ];a... ...;pattern#x", ";") {
		if args, err := (&Spec{Syntax: syntax}).Arguments(); err == nil {
			t.Errorf("%s is accepted: %s", syntax, text(resp.ArrayFrom(args, Argument.reply)))
		}
	}
}
