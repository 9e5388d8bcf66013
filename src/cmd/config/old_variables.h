// Up to version 0.2.0, Mainstay's own flags had ETCD_* variables too. Such a variable can therefore
// be a setting that must keep working. It can also belong to a script that was written for etcd,
// and must then do no harm.
//
// Sources     docs/reference/configuration.md has the rules.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "cmd/config/config.h"

namespace mainstay::main {

// Applies the old variables that are meant for Mainstay to `config`, which holds all other settings
// but is not validated yet. `values` maps flag names to the variables' values. Appends a warning to
// `notes` for each variable. Returns an error message, or an empty string on success.
std::string ApplyOldVariables(const std::map<std::string, std::string>& values,
                              Config* config,
                              std::vector<ParseOutcome::Note>* notes);

}  // namespace mainstay::main
