"""A Streamlit page, all of which goes by one WebSocket, except for files."""

import streamlit as st

st.write(f"Hello {st.text_input('Name') or 'nobody'}")
if file := st.file_uploader("File"):
    st.download_button("Shout", file.read().upper())
