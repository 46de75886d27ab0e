"""All that talks to oned: images, the trial machine, and the workers of organisations."""
