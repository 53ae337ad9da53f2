package compat

import (
	"fmt"
	"strconv"
	"strings"
)

// SplitWords splits a line at single spaces. A word in double quotes is a Go string; a word
// @{n*text} is the text n times, and @{n#text} stands for n words: text1, text2...
func SplitWords(line string) ([]string, error) {
	var words []string
	for line != "" {
		if line[0] == '"' {
			quoted, err := strconv.QuotedPrefix(line)
			if err != nil {
				return nil, fmt.Errorf("bad quotes at %q", line)
			}
			line = strings.TrimPrefix(line[len(quoted):], " ")
			word, err := strconv.Unquote(quoted)
			if err != nil {
				return nil, err
			}
			words = append(words, word)
			continue
		}
		word, rest, _ := strings.Cut(line, " ")
		some, err := expand(word)
		if err != nil {
			return nil, err
		}
		words, line = append(words, some...), rest
	}
	return words, nil
}

func expand(word string) ([]string, error) {
	inner, ok := strings.CutPrefix(word, "@{")
	if !ok {
		return []string{word}, nil
	}
	inner = strings.TrimSuffix(inner, "}")
	at := strings.IndexAny(inner, "*#")
	if at < 0 {
		return nil, fmt.Errorf("bad repetition %q", word)
	}
	n, err := strconv.Atoi(inner[:at])
	if err != nil {
		return nil, fmt.Errorf("bad repetition %q", word)
	}
	text := inner[at+1:]
	if inner[at] == '*' {
		return []string{strings.Repeat(text, n)}, nil
	}
	words := make([]string, n)
	for i := range words {
		words[i] = text + strconv.Itoa(i+1)
	}
	return words, nil
}
