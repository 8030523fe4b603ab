"""Drop the data sets with ``skip_if_missing`` whose files are not there."""

import logging
import os
import re
from collections.abc import Sequence
from dataclasses import replace

from vsr.config.schema import Options
from vsr.config.sections.datasets import validation_keys

log = logging.getLogger(__name__)


def requiring_named_roots(options: Options, overrides: Sequence[str]) -> Options:
    """Return the options without ``skip_if_missing`` in sets whose root an override names: a typo is an error."""
    sets = dict(options.datasets)
    for key, section in options.datasets.items():
        names_root = re.compile(rf"\s*datasets[.:]{re.escape(key)}[.:]dataroot")
        if section.skip_if_missing and any(map(names_root.match, overrides)):
            sets[key] = replace(section, skip_if_missing=False)
    return replace(options, datasets=sets)


def without_missing_sets(options: Options) -> Options:
    """Return the options without the sets that may be missing, and are; warn of each."""
    kept = dict(options.datasets)
    for key, section in options.datasets.items():
        if not section.skip_if_missing:
            continue
        roots = [root for name, root in section.dataset.args.items() if name.startswith("dataroot")]
        missing = [root for root in roots if isinstance(root, str) and not os.path.exists(os.path.expanduser(root))]
        if missing:
            del kept[key]
            is_last = options.train is not None and not validation_keys(kept)
            result = ". Without a validation set, a run has no best weights, and tests take its last ones"
            log.warning("datasets.%s: skipped, as %s does not exist%s", key, missing[0], result if is_last else "")
    return replace(options, datasets=kept)
