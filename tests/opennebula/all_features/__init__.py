"""The site and the checks of the scenario all_features."""
