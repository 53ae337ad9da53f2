package rebuild

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// IndexOfInfo builds an Index from a RESP2 FT.INFO reply as returned by redigo. hasAliases is false for servers that do
// not list aliases, such as Redis. Redis also omits TEMPORARY and PHONETIC.
func IndexOfInfo(name string, reply any) (x Index, hasAliases bool) {
	info := pairsOf(reply)
	rule := pairsOf(info["index_definition"])
	attributes, _ := info["attributes"].([]any)
	w := words{"ON", textOf(rule["key_type"])}
	w.addList("PREFIX", textsOf(rule["prefixes"]))
	for _, option := range [][2]string{{"FILTER", "filter"}, {"LANGUAGE", "default_language"}} {
		w.addIf(rule[option[1]] != nil, option[0], textOf(rule[option[1]]))
	}
	for _, option := range []string{"LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"} {
		w.addSource(option, textOf(rule[strings.ToLower(option)]))
	}
	score := cmp.Or(textOf(rule["default_score"]), "0")
	w.addIf(score != "1", "SCORE", score)
	w.addIf(textOf(rule["indexes_all"]) == "true", "INDEXALL", "ENABLE")
	if list, isCustom := info["stopwords_list"]; isCustom {
		w.addList("STOPWORDS", textsOf(list))
	}
	w.add(textsOf(info["index_options"])...)
	w.add("SCHEMA")
	complete := rule["key_type"] != nil && len(attributes) > 0
	for _, attribute := range attributes {
		complete = w.addAttribute(textsOf(attribute)) && complete
	}
	aliases, hasAliases := info["aliases"]
	if !complete {
		return Index{
			Name: name,
			Lost: fmt.Sprintf("search index %+.100q: FT.INFO does not tell its whole definition", name),
		}, hasAliases
	}
	return Index{Name: name, Definition: w, Aliases: textsOf(aliases)}, hasAliases
}

// AddSynonyms adds the reply to FT.SYNDUMP, in the same form as for IndexOfInfo.
func (x *Index) AddSynonyms(reply any) {
	for list, _ := reply.([]any); len(list) >= 2; list = list[2:] {
		x.addSynonym(textOf(list[0]), textsOf(list[1]))
	}
}

// vectorOptions holds the options of a vector field, each with its name in FT.INFO. The first three are mandatory.
var vectorOptions = [][2]string{
	{"TYPE", "data_type"}, {"DIM", "dim"}, {"DISTANCE_METRIC", "distance_metric"}, {"M", "M"},
	{"EF_CONSTRUCTION", "ef_construction"}, {"EF_RUNTIME", "ef_runtime"}, {"EPSILON", "epsilon"},
}

// addAttribute adds a field from its FT.INFO description, a mix of name-value pairs and flags. It reports whether the
// description is complete.
func (w *words) addAttribute(description []string) bool {
	values := map[string]string{}
	flags := map[string]bool{}
	for len(description) > 0 {
		if word := description[0]; slices.Contains(flagOrder, word) || len(description) == 1 {
			flags[word], description = true, description[1:]
		} else {
			values[word], description = description[1], description[2:]
		}
	}
	w.addPlace(values["identifier"], values["attribute"])
	w.add(values["type"])
	complete := values["identifier"] != "" && values["type"] != ""
	switch values["type"] {
	case "TEXT":
		w.addIf(cmp.Or(values["WEIGHT"], "1") != "1", "WEIGHT", values["WEIGHT"])
	case "TAG":
		w.addIf(values["SEPARATOR"] != "", "SEPARATOR", values["SEPARATOR"])
	case "GEOSHAPE":
		w.addIf(values["coord_system"] != "", values["coord_system"])
	case "VECTOR":
		var options words
		for i, option := range vectorOptions {
			options.addIf(values[option[1]] != "", option[0], values[option[1]])
			complete = complete && (i >= 3 || values[option[1]] != "")
		}
		w.addList(values["algorithm"], options)
	}
	w.addFlags(func(flag string) bool { return flags[flag] })
	return complete
}

func textOf(reply any) string {
	switch value := reply.(type) {
	case string:
		return value
	case []byte:
		return string(value)
	case int64:
		return strconv.FormatInt(value, 10)
	}
	return ""
}

func textsOf(reply any) (texts []string) {
	list, _ := reply.([]any)
	for _, element := range list {
		if element != nil {
			texts = append(texts, textOf(element))
		}
	}
	return texts
}

func pairsOf(reply any) map[string]any {
	list, _ := reply.([]any)
	pairs := map[string]any{}
	for ; len(list) >= 2; list = list[2:] {
		pairs[textOf(list[0])] = list[1]
	}
	return pairs
}
