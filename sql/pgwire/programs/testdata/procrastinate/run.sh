"$PYTHON" work.py
