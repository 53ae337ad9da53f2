package location

import (
	"fmt"
	"os"
	"strings"

	"redoubt/internal/operator/advice"
)

// ReadKeys returns the contents of age private key files. flag is used in error messages.
func ReadKeys(flag string, files []string) (keys []string, _ error) {
	for _, name := range files {
		if strings.Contains(name, "AGE-SECRET-KEY-") { // the error of ReadFile would print it
			return nil, fmt.Errorf("%s takes the name of a file, not the key itself", flag)
		}
		key, err := os.ReadFile(name)
		if err != nil {
			return nil, advice.ToolError(fmt.Errorf("%s: %w", flag, err))
		}
		keys = append(keys, string(key))
	}
	return keys, nil
}
