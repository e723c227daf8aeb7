"""The tests in Python. There is a folder for each subject, and `harness` has what they share. `run.py` starts them."""
